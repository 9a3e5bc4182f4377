// npm run fuzz:cost -- [--seconds N] …: searches for input that costs CPU time and memory (docs/internals/testing.md).
import { join } from 'node:path'
import { buildDev, install, main, root, runNode } from './steps.mjs'

await main(async (args) => {
  await install()
  await buildDev()
  return runNode(join(root, 'dist-dev/chaos/cost/main.js'), args)
})
