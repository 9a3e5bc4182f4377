import { build, buildDev, install, main } from './steps.mjs'

const USAGE =
  'node scripts/build-dev.mjs: builds dist/, and dist-dev/ with the simulator, the chaos suite and the benchmarks'

await main(async () => {
  await install()
  await build()
  await buildDev()
}, USAGE)
