// npm run sim:mutants -- [options]: injects known bugs one at a time and checks that the simulator detects them
// (docs/internals/testing.md).
import { join } from 'node:path'
import { buildDev, install, main, root, runNode } from './steps.mjs'

await main(async (args) => {
  await install()
  await buildDev()
  return runNode(join(root, 'dist-dev/sim/mutants-main.js'), args)
})
