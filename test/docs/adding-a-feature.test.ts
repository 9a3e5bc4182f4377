import { expect, test } from 'vitest'
import { features } from '../../src/broker/features.ts'
import { fakeDeps } from '../support/fake-deps.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { detachedTables } from '../support/tables.ts'
import { testTasks } from '../support/tasks.ts'
import { bookmarkCommands, bookmarkFeature, expireBookmarks } from './bookmarks.ts'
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

test('its task runs after a second', () => {
  const clock = new ManualClock()
  const runs: number[] = []
  const startMs = clock.monotonicMs()
  expireBookmarks(fakeDeps({ tasks: testTasks({ clock }) }), async () => void runs.push(clock.monotonicMs() - startMs))
  clock.advance(1_000)
  expect(runs).toEqual([1_000])
})
