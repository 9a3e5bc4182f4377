// npm run abuse -- [--brief] …: hostile users against a secured group of real processes (docs/internals/testing.md).
import { join } from 'node:path'
import { build, buildDev, install, main, root, runNode } from './steps.mjs'

await main(async (args) => {
  await install()
  await build()
  await buildDev()
  return runNode(join(root, 'dist-dev/chaos/abuse/main.js'), args)
})
