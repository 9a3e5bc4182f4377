/** Applies a mutant's edits to source text. It imports nothing of `src`, which must not load before it is mutated. */
import type { Edit, Mutant } from './mutant.ts'

export function editsOf(mutant: Mutant): readonly Edit[] {
  return mutant.and === undefined ? [mutant] : [mutant, mutant.and]
}

/** Applies an edit to `text`. Throws unless `find` occurs exactly once. */
export function applyEdit(name: string, { file, find, replace }: Edit, text: string): string {
  if (text.split(find).length !== 2) throw new Error(`mutant "${name}": "${find}" must occur exactly once in ${file}`)
  return text.replace(find, () => replace)
}
