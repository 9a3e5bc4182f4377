// npm run bench and npm run bench:peers: builds the package and runs the benchmarks (bench/method.md).
import { join } from 'node:path'
import { setUp } from './setup.mjs'
import { main, root, runNode } from './steps.mjs'

await main(async (args) => {
  await setUp('tools', 'server', 'console', 'harnesses')
  return runNode(join(root, 'dist-dev/bench/main.js'), args)
})
