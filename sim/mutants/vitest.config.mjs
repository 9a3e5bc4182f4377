// The configuration of the tests, with the mutant in MUTANT applied to each source file as it is loaded.
import { mergeConfig } from 'vitest/config'
import tests from '../../vitest.config.mjs'
import { applyEdit, editsOf } from './apply-mutant.ts'

const mutant = JSON.parse(process.env.MUTANT)
const edits = mutant === null ? [] : editsOf(mutant)
const editsIn = (path) => edits.filter(({ file }) => path.endsWith(`/src/${file}.ts`))

const plugin = {
  name: 'mutant',
  enforce: 'pre',
  transform: (source, path) => editsIn(path).reduce((text, edit) => applyEdit(mutant.name, edit, text), source),
  // The mutants share a cache of the other files, whose transformation takes longer than most tests.
  configureVitest: (context) =>
    context.defineCacheKeyGenerator(({ id }) => (editsIn(id).length > 0 ? false : undefined)),
}

export default mergeConfig(tests, { plugins: [plugin], test: { fsModuleCache: true } })
