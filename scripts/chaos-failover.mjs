// npm run chaos:failover -- [--rounds N] …: measures how each client survives each fault (docs/operations/failover.md).
import { join } from 'node:path'
import { setUp } from './setup.mjs'
import { main, root, runNode } from './steps.mjs'

await main(async (args) => {
  await setUp('tools', 'server', 'harnesses')
  return runNode(join(root, 'dist-dev/chaos/failover/main.js'), args)
})
