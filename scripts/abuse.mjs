// npm run abuse -- [--brief] …: hostile users against a secured group of real processes (docs/internals/testing.md).
import { join } from 'node:path'
import { setUp } from './setup.mjs'
import { main, root, runNode } from './steps.mjs'

await main(async (args) => {
  await setUp('tools', 'server', 'console', 'harnesses')
  return runNode(join(root, 'dist-dev/chaos/abuse/main.js'), args)
})
