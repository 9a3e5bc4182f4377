import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, test } from 'vitest'
import type { ReplicaClass } from '../../sim/core/simulation.ts'
import { applyEdit, editsOf, applyMutant } from '../../sim/mutants/apply-mutant.ts'
import { mutants } from '../../sim/mutants/table.ts'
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
    const { script } = mutant
    if (script === undefined) continue
    test(mutant.name, async () => {
      const directory = temporaryDirectory()
      applyMutant(mutant, { tree: root, parts: ['src/raft', 'src/lib'], directory, extension: '.ts' })
      const module: { Replica: ReplicaClass } = await import(
        /* @vite-ignore */ join(directory, 'src/raft/driver/replica.ts')
      )
      const text = readFileSync(new URL(`../raft/scripts/${script}.txt`, import.meta.url), 'utf8')
      expect(await runScript(text, module.Replica)).toMatch(/^(?:VIOLATION|\w+ fails: )/m)
    })
  }
})
