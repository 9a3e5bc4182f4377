import { expect, test } from 'vitest'
import { features } from '../../src/broker/features.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { detachedTables } from '../support/tables.ts'
import { bookmarkCommands, bookmarkFeature } from './bookmarks.ts'
import { codeBlocks, readPage } from './pages.ts'

const unindented = (code: string): string => code.replaceAll(/^ +/gm, '')

test('the samples of "Adding a feature" are those that compile', () => {
  const samples = codeBlocks('docs/internals/adding-a-feature.md', 'ts')
  const compiled = unindented(readPage('test/docs/bookmarks.ts'))
  expect(samples.length).toBeGreaterThan(3)
  expect(samples.filter((sample) => !compiled.includes(unindented(sample)))).toEqual([])
})

test('its feature joins the tables of a broker', () => {
  const table = detachedTables(new ManualClock(), [...features, bookmarkFeature]).byName.get('bookmarks')
  const { op, args } = bookmarkCommands.set({ name: 'home', text: 'hello' })
  table?.apply(op, args)
  expect([...(table?.rows() ?? [])]).toEqual([['home', 'hello']])
})
