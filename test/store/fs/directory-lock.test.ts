import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { nodeFileSystem } from '../../../src/store/fs/node-file-system.ts'
import { codeOf } from '../../support/error-code.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { hasSymlinks } from '../../support/system.ts'

/** Takes the same operating-system lock as `lockDirectory`, without needing a build. */
const PROGRAM = `
  const { Level } = await import('level')
  globalThis.lock = new Level(process.argv[1] + '/lock')
  console.log(await lock.open().then(() => 'locked', (error) => error.cause.code))
  process.stdin.resume()
`

async function lockInChild(directory: string): Promise<{ child: ChildProcess; outcome: string }> {
  const child = spawn(process.execPath, ['--input-type=module', '-e', PROGRAM, directory])
  onTestFinished(() => void child.kill('SIGKILL'))
  const output: unknown[] = await once(child.stdout, 'data')
  return { child, outcome: String(output[0]).trim() }
}

test('excludes another process whatever PID is recorded, until the holder is killed', async () => {
  const directory = temporaryDirectory()
  const { child, outcome } = await lockInChild(directory)
  expect(outcome).toBe('locked')
  // As seen from a second container, where the holder has the same PID.
  writeFileSync(join(directory, 'lock', 'holder'), String(process.pid))
  expect(await codeOf(nodeFileSystem.lock(directory))).toBe('STORE_LOCKED')
  child.kill('SIGKILL')
  await once(child, 'exit')
  await (await nodeFileSystem.lock(directory)).release()
})

test.runIf(hasSymlinks)('rejects a second attempt by the same process under any path, and stays held', async () => {
  const directory = temporaryDirectory()
  const link = join(temporaryDirectory(), 'link')
  symlinkSync(directory, link)
  const lock = await nodeFileSystem.lock(directory)
  await expect(nodeFileSystem.lock(directory)).rejects.toThrow(`${directory} is in use by process ${process.pid}`)
  expect(await codeOf(nodeFileSystem.lock(link))).toBe('STORE_LOCKED')
  expect((await lockInChild(directory)).outcome).toBe('LEVEL_LOCKED')
  await lock.release()
  await (await nodeFileSystem.lock(link)).release()
})

test.each(['', 'MANIFEST-000009\n'])('is acquired although its own files are torn: CURRENT is %j', async (current) => {
  const directory = temporaryDirectory()
  mkdirSync(join(directory, 'lock'))
  writeFileSync(join(directory, 'lock', 'CURRENT'), current)
  const lock = await nodeFileSystem.lock(directory)
  await expect(nodeFileSystem.lock(directory)).rejects.toMatchObject({ code: 'STORE_LOCKED' })
  await lock.release()
})
