// npm run bench and npm run bench:peers: builds the package and runs the benchmarks (bench/method.md).
import { join } from 'node:path'
import { build, buildDev, install, main, root, runNode } from './steps.mjs'

await main(async (args) => {
  await install()
  await build()
  await buildDev()
  return runNode(join(root, 'dist-dev/bench/main.js'), args)
})
