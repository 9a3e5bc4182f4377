// npm run sim -- [options]: builds and runs the simulator (docs/internals/testing.md).
import { join } from 'node:path'
import { buildDev, install, main, root, runNode } from './steps.mjs'

await main(async (args) => {
  await install()
  await buildDev()
  return runNode(join(root, 'dist-dev/sim/main.js'), args)
})
