// npm test -- console: drives the web console in Chromium against real clusters. Arguments are passed to Playwright
// (npm test -- console --grep login).
import { existsSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { stripVTControlCharacters } from 'node:util'
import { installTool } from './external-tools.mjs'
import { setUp } from './setup.mjs'
import { readJson, root, runNode, summary, tool } from './steps.mjs'
import { recordTime } from './times.mjs'

const results = join(root, 'node_modules/.cache/raftmq/playwright.json')

const specsOf = ({ specs = [], suites = [] }) => [...specs, ...suites.flatMap(specsOf)]

export async function testConsole(args) {
  const chromium = args.includes('--help') ? '' : installTool('chromium')
  await setUp('tools', 'server', 'console')
  rmSync(results, { force: true })
  const project = args.some((arg) => arg.startsWith('--project')) ? [] : ['--project=tests']
  const options = ['--config=console', '--reporter=list,json', ...args, ...project]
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
  for (const suite of report.suites) {
    const durationsMs = specsOf(suite).flatMap(({ tests }) => tests[0].results.map(({ duration }) => duration))
    recordTime(`console/test/${suite.file}`, { wallSeconds: durationsMs.reduce((sum, ms) => sum + ms, 0) / 1000 })
  }
  console.log(
    summary({ passed: report.stats.expected, failed: report.stats.unexpected, skipped: report.stats.skipped }),
  )
  return code
}
