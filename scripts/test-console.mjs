// npm run test:console: drives the web console in Chromium against real clusters. Arguments are passed to Playwright
// (npm run test:console -- --grep login). --install-chromium installs Debian's package if no browser is on the PATH.
import { existsSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { stripVTControlCharacters } from 'node:util'
import { findChromium } from './external-tools.mjs'
import { setUp } from './setup.mjs'
import { main, readJson, root, runNode, summary, tool } from './steps.mjs'

const INSTALL = '--install-chromium'
const results = join(root, 'node_modules/.cache/raftmq/playwright.json')

const specsOf = ({ specs = [], suites = [] }) => [...specs, ...suites.flatMap(specsOf)]

await main(async (args) => {
  const chromium = findChromium({ install: args.includes(INSTALL) })
  if (chromium === undefined) {
    console.log('Chromium was not found: install it, or set CHROMIUM_PATH')
    console.log(summary({ passed: 0, failed: 0, skipped: 1 }))
    return 0
  }
  await setUp('tools', 'server', 'console')
  rmSync(results, { force: true })
  const project = args.some((arg) => arg.startsWith('--project')) ? [] : ['--project=tests']
  const options = ['--config=console', '--reporter=list,json', ...args.filter((arg) => arg !== INSTALL), ...project]
  const code = await runNode(tool('@playwright/test', 'playwright'), ['test', ...options], {
    // The sample data's consumers fail on purpose.
    env: {
      NODE_OPTIONS: '--disable-warning=RaftmqWarning',
      CHROMIUM_PATH: chromium,
      PLAYWRIGHT_JSON_OUTPUT_FILE: results,
    },
  })
  if (!existsSync(results)) return code
  const report = readJson(results)
  for (const { file, title, tests } of specsOf(report).filter(({ ok }) => !ok)) {
    const reason = stripVTControlCharacters(tests[0].results[0]?.error?.message ?? '')
    console.log(`✗ console/test/${file} ${title}\n${reason.replaceAll(/^/gm, '    ')}`)
  }
  console.log(
    summary({ passed: report.stats.expected, failed: report.stats.unexpected, skipped: report.stats.skipped }),
  )
  return code
})
