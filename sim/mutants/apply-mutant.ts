/** Applies a mutant to a copy of the source tree or the compiled tree. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Edit, Mutant } from './mutant.ts'
import { copyTree } from '../../testkit/copy-tree.ts'

export interface MutantTarget {
  /** The directory that contains `src`. */
  readonly tree: string
  /** The subdirectories to copy. */
  readonly parts: readonly string[]
  /** The destination, which is replaced if it exists. */
  readonly directory: string
  readonly extension: '.ts' | '.js'
}

const shouldCopy = (path: string): boolean => !path.endsWith('.map')

export function applyMutant(mutant: Mutant, { tree, parts, directory, extension }: MutantTarget): void {
  rmSync(directory, { recursive: true, force: true })
  for (const part of parts) copyTree(join(tree, part), join(directory, part), shouldCopy)
  for (const edit of editsOf(mutant)) {
    const file = join(directory, 'src', `${edit.file}${extension}`)
    writeFileSync(file, applyEdit(mutant.name, edit, readFileSync(file, 'utf8')))
  }
}

export function editsOf(mutant: Mutant): readonly Edit[] {
  return mutant.and === undefined ? [mutant] : [mutant, mutant.and]
}

/** Applies an edit to `text`. Throws unless `find` occurs exactly once. */
export function applyEdit(name: string, { file, find, replace }: Edit, text: string): string {
  if (text.split(find).length !== 2) throw new Error(`mutant "${name}": "${find}" must occur exactly once in ${file}`)
  return text.replace(find, () => replace)
}
