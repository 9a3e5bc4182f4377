// npm run fuzz:cost -- [--seconds N] …: searches for input that costs CPU time and memory (docs/internals/testing.md).
import { join } from 'node:path'
import { setUp } from './setup.mjs'
import { main, root, runNode } from './steps.mjs'

await main(async (args) => {
  await setUp('tools', 'harnesses')
  return runNode(join(root, 'dist-dev/chaos/cost/main.js'), args)
})
