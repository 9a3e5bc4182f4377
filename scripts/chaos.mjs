// npm run chaos -- [--scenario NAME] …: injects faults into real processes of the built package (chaos/README.md).
import { join } from 'node:path'
import { installToxiproxy } from './external-tools.mjs'
import { setUp } from './setup.mjs'
import { main, root, runNode, tool } from './steps.mjs'

await main(async (args) => {
  await setUp('tools', 'server', 'harnesses')
  // Report an invalid option before downloading anything.
  const { readOptions } = await import('../dist-dev/chaos/options.js')
  const options = readOptions(args)
  const isRun = options !== 'help' && !options.list
  // If this fails, the scenarios that need Toxiproxy report themselves as skipped.
  if (isRun) installToxiproxy()
  const code = await runNode(join(root, 'dist-dev/chaos/main.js'), args)
  // The recorded results are committed, so they must pass the format check.
  if (isRun && options.record) await runNode(tool('@biomejs/biome', 'biome'), ['format', '--write', 'chaos/tally.json'])
  return code
})
