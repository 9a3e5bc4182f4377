import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { nodeFileSystem } from '../../../src/store/fs/node-file-system.ts'
import { codeOf } from '../../support/error-code.ts'
import { temporaryFolder } from '../../support/temporary-folder.ts'

/** Takes the same operating-system lock as `lockFolder`, without needing a build. */
const PROGRAM = `
  const { Level } = await import('level')
  globalThis.lock = new Level(process.argv[1] + '/lock')
  console.log(await lock.open().then(() => 'locked', (error) => error.cause.code))
  process.stdin.resume()
`

async function lockInChild(folder: string): Promise<{ child: ChildProcess; outcome: string }> {
  const child = spawn(process.execPath, ['--input-type=module', '-e', PROGRAM, folder])
  onTestFinished(() => void child.kill('SIGKILL'))
  const output: unknown[] = await once(child.stdout, 'data')
  return { child, outcome: String(output[0]).trim() }
}

test('excludes another process whatever PID is recorded, until the holder is killed', { timeout: 60_000 }, async () => {
  const folder = temporaryFolder()
  const { child, outcome } = await lockInChild(folder)
  expect(outcome).toBe('locked')
  // As seen from a second container, where the holder has the same PID.
  writeFileSync(join(folder, 'lock', 'holder'), String(process.pid))
  expect(await codeOf(nodeFileSystem.lock(folder))).toBe('STORE_LOCKED')
  child.kill('SIGKILL')
  await once(child, 'exit')
  await (await nodeFileSystem.lock(folder)).release()
})

test('rejects a second attempt by the same process under any path, and stays held', { timeout: 60_000 }, async () => {
  const [folder, link] = [temporaryFolder(), join(temporaryFolder(), 'link')]
  symlinkSync(folder, link)
  const lock = await nodeFileSystem.lock(folder)
  await expect(nodeFileSystem.lock(folder)).rejects.toThrow(`${folder} is in use by process ${process.pid}`)
  expect(await codeOf(nodeFileSystem.lock(link))).toBe('STORE_LOCKED')
  expect((await lockInChild(folder)).outcome).toBe('LEVEL_LOCKED')
  await lock.release()
  await (await nodeFileSystem.lock(link)).release()
})

test('replaces the PID file of an earlier version', async () => {
  const folder = temporaryFolder()
  writeFileSync(join(folder, 'lock'), '{"pid":1}')
  await (await nodeFileSystem.lock(folder)).release()
})

test.each(['', 'MANIFEST-000009\n'])('is acquired although its own files are torn: CURRENT is %j', async (current) => {
  const folder = temporaryFolder()
  mkdirSync(join(folder, 'lock'))
  writeFileSync(join(folder, 'lock', 'CURRENT'), current)
  await (await nodeFileSystem.lock(folder)).release()
})
