import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { checkout } from '../../testkit/paths.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

/** Runs a shell command on a Node.js that claims to be `version`. */
function runOn(version: string, command: string): unknown[] {
  const preload = join(temporaryDirectory(), 'version.cjs')
  writeFileSync(preload, `Object.defineProperty(process.versions, 'node', { value: '${version}' })`)
  const env = { ...process.env, NODE_OPTIONS: `--require ${JSON.stringify(preload)}` }
  const { status, stdout, stderr } = spawnSync(command, { shell: true, cwd: checkout, env, encoding: 'utf8' })
  return [status, stdout, stderr]
}

const { scripts }: { scripts: Record<string, string> } = JSON.parse(
  readFileSync(join(checkout, 'package.json'), 'utf8'),
)

test.each([
  ...Object.values(scripts).filter((script) => script.startsWith('node ')),
  'sh bin/mqbroker',
  'bash .ci/run',
])('%s refuses an old Node.js in one sentence', (command) => {
  const sentence = 'RaftMQ needs Node.js 26.10.0 or later, but this is 26.9.1.\n'
  expect(runOn('26.9.1', `${command} --help`)).toEqual([1, '', sentence])
})

test.each([
  'index.js',
  'client/index.js',
  'raft/index.js',
  'cli/main.js',
  'packages/client/index.js',
  'packages/client/index.cjs',
])('dist/%s refuses an old Node.js in the same sentence', (file) => {
  const sentence = 'Error: RaftMQ needs Node.js 26.10.0 or later, but this is 24.11.0.\n'
  expect(runOn('24.11.0', `node dist/${file}`)).toEqual([1, '', expect.stringContaining(sentence)])
})

test.each(['26.10.0', '27.0.0-pre', '100.0.0'])('Node.js %s is accepted', (version) => {
  expect(runOn(version, 'node bin/node-version.cjs')).toEqual([0, '', ''])
})
