import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const root = fileURLToPath(new URL('../../', import.meta.url))
/** TypeScript 5, installed as a transitive dependency. Most applications use it, unlike this repository. */
const typescript5 = join(root, 'node_modules/@arethetypeswrong/core/node_modules/typescript/bin/tsc')

const sample = `
import type { TransactionProducer } from '@raftmq/client'
declare const producer: TransactionProducer
declare function pay(): Promise<void>
const message = { topic: 'T', body: 'x' }
await producer.send(message, async () => {
  await pay()
  return 'commit'
})
await producer.send(message, () => 'rollback')
await producer.send(message, async ({ mayBeDuplicate }) => (mayBeDuplicate ? 'unknown' : 'commit'))
// @ts-expect-error: invalid transaction state
await producer.send(message, async () => 'comit')
// @ts-expect-error: invalid transaction state
await producer.send(message, () => 'comit')
`

test('TypeScript 5 infers transaction states and rejects a misspelled one', () => {
  const dir = temporaryDirectory()
  const compilerOptions = {
    target: 'es2022',
    lib: ['es2023'],
    module: 'nodenext',
    strict: true,
    skipLibCheck: true,
    noEmit: true,
    types: ['node'],
    typeRoots: [join(root, 'node_modules/@types')],
    paths: { '@raftmq/client': [join(root, 'dist/types/client/index.d.ts')] },
  }
  writeFileSync(join(dir, 'tsconfig.json'), JSON.stringify({ compilerOptions, include: ['*.mts'] }))
  writeFileSync(join(dir, 'sample.mts'), sample)
  const { stdout, stderr } = spawnSync(process.execPath, [typescript5, '-p', dir], { encoding: 'utf8' })
  expect(stdout + stderr).toBe('')
})
