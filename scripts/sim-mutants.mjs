// npm run sim:mutants -- [options]: injects known bugs one at a time and checks that the simulator detects them
// (docs/internals/testing.md).
import { join } from 'node:path'
import { setUp } from './setup.mjs'
import { main, root, runNode } from './steps.mjs'

await main(async (args) => {
  await setUp('tools', 'harnesses')
  return runNode(join(root, 'dist-dev/sim/mutants-main.js'), args)
})
