// npm run sim -- [options]: builds and runs the simulator (docs/internals/testing.md).
import { join } from 'node:path'
import { setUp } from './setup.mjs'
import { main, root, runNode } from './steps.mjs'

await main(async (args) => {
  await setUp('tools', 'harnesses')
  return runNode(join(root, 'dist-dev/sim/main.js'), args)
})
