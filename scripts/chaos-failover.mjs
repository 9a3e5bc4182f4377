// npm run chaos:failover -- [--rounds N] …: measures how each client survives each fault (docs/operations/failover.md).
import { join } from 'node:path'
import { build, buildDev, install, main, root, runNode } from './steps.mjs'

await main(async (args) => {
  await install()
  await build()
  await buildDev()
  return runNode(join(root, 'dist-dev/chaos/failover/main.js'), args)
})
