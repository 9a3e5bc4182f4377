import { spawnSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { nodeVersionError } from '../../src/cli/node-version.ts'

const ENGINES = '>=20.19.0'

test('rejects an old Node.js version and names the minimum', () => {
  expect(nodeVersionError('18.20.8', ENGINES)).toBe('Node.js 20.19.0 or later is required, found 18.20.8')
  expect(nodeVersionError('20.9.0', ENGINES)).toContain('found 20.9.0')
  expect(['20.19.0', '20.20.2', '22.1.0', '100.0.0'].map((running) => nodeVersionError(running, ENGINES))).toEqual(
    Array.from({ length: 4 }),
  )
})

test('npm start checks the Node.js version before installing or building', () => {
  const older = `Object.defineProperty(process, 'versions', { value: { ...process.versions, node: '18.20.8' } })`
  const start = fileURLToPath(new URL('../../bin/raftmq.js', import.meta.url))
  const args = ['--import', `data:text/javascript,${encodeURIComponent(older)}`, start, 'up', '--help']
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' })
  expect([status, stdout, stderr]).toEqual([1, '', 'Node.js 20.19.0 or later is required, found 18.20.8\n'])
})
