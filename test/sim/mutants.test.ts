import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, test } from 'vitest'
import type { ReplicaClass } from '../../sim/core/simulation.ts'
import { applyEdit, editsOf } from '../../sim/mutants/apply-mutant.ts'
import { type FileResult, judge } from '../../sim/mutants/named-tests.ts'
import { mutants } from '../../sim/mutants/table.ts'
import { copyTree } from '../../testkit/copy-tree.ts'
import { runScript } from '../raft/run-script.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const root = fileURLToPath(new URL('../../', import.meta.url))

test.each(mutants)('$name: the replaced text occurs exactly once in the source', (mutant) => {
  for (const edit of editsOf(mutant)) {
    const text = readFileSync(join(root, 'src', `${edit.file}.ts`), 'utf8')
    expect(() => applyEdit(mutant.name, edit, text)).not.toThrow()
  }
})

// scripts.test.ts runs these scripts against the unmodified code. `npm run sim -- mutants` checks detection by seeds.
describe('each Raft mutant is detected by its script', () => {
  for (const mutant of mutants) {
    const script = mutant.scope === 'test' ? undefined : mutant.script
    if (script === undefined) continue
    test(mutant.name, async () => {
      const directory = temporaryDirectory()
      for (const part of ['src/raft', 'src/lib']) copyTree(join(root, part), join(directory, part))
      for (const edit of editsOf(mutant)) {
        const file = join(directory, 'src', `${edit.file}.ts`)
        writeFileSync(file, applyEdit(mutant.name, edit, readFileSync(file, 'utf8')))
      }
      const module: { Replica: ReplicaClass } = await import(
        /* @vite-ignore */ join(directory, 'src/raft/driver/replica.ts')
      )
      const text = readFileSync(new URL(`../raft/scripts/${script}.txt`, import.meta.url), 'utf8')
      expect(await runScript(text, module.Replica)).toMatch(/^(?:VIOLATION|\w+ fails: )/m)
    })
  }
})

describe('a named test', () => {
  const named = { file: 'test/a.test.ts', title: 'keeps the order', failure: 'expected [ 2, 1 ]' }
  const reordered = 'AssertionError: expected [ 2, 1 ] to equal [ 1, 2 ]\n    at a.test.ts:3'
  const ran = (fullName: string, ...failureMessages: string[]): FileResult => ({
    name: `/clone/${named.file}`,
    message: '',
    assertionResults: [{ fullName, status: failureMessages.length > 0 ? 'failed' : 'passed', failureMessages }],
  })

  test('detects a mutant if it fails with the expected error', () => {
    expect(judge(named, [ran('a queue keeps the order', reordered)]).isDetected).toBe(true)
  })

  test.each([
    ['passes', ran('keeps the order')],
    ['fails with another error', ran('keeps the order', 'Error: Test timed out')],
    ['also meets broken code', ran('keeps the order', reordered, 'ReferenceError: order is not defined')],
    ['is not the one that fails', ran('keeps the size', reordered)],
    ['cannot be loaded', { ...ran(''), message: reordered, assertionResults: [] }],
  ])('does not detect a mutant if it %s', (_what, file) => {
    expect(judge(named, [file]).isDetected).toBe(false)
  })
})
