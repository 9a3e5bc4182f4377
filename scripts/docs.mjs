import { join } from 'node:path'
import { setUp } from './setup.mjs'
import { main, npm, root, runNode, summary } from './steps.mjs'

const USAGE = 'npm run docs: builds the documentation site in docs/.vitepress/dist; fails on dead links'

const npmInDocs = (...args) => runNode(npm(), ['--prefix', join(root, 'docs'), '--loglevel=error', ...args])

await main(async () => {
  await setUp('tools')
  const code =
    (await npmInDocs('ci', '--ignore-scripts', '--no-audit', '--no-fund')) || (await npmInDocs('run', 'build'))
  if (code === 0) console.log('View the site with: npm --prefix docs run preview')
  console.log(summary({ passed: code === 0 ? 1 : 0, failed: code === 0 ? 0 : 1, skipped: 0 }))
  return code
}, USAGE)
