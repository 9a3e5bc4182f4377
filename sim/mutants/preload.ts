/** Preloaded into a worker. Applies the mutant in `MUTANT` to each source file as it is loaded. */
import { readFileSync } from 'node:fs'
import { registerHooks } from 'node:module'
import { applyEdit, editsOf } from './apply-mutant.ts'
import type { Mutant } from './mutant.ts'

const mutant: Mutant = JSON.parse(process.env['MUTANT'] ?? '')

registerHooks({
  load(url, context, nextLoad) {
    const edits = editsOf(mutant).filter(({ file }) => url.endsWith(`/src/${file}.ts`))
    const loaded = nextLoad(url, context)
    if (edits.length === 0) return loaded
    const text = readFileSync(new URL(url), 'utf8')
    return { ...loaded, source: edits.reduce((source, edit) => applyEdit(mutant.name, edit, source), text) }
  },
})
