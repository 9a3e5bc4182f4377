import { expect, test } from 'vitest'
import { RetainedMessages } from '../../../../src/broker/extensions/mqtt/retained.ts'
import { FilterTree, INDEXED_LEVELS, matches } from '../../../../src/broker/extensions/mqtt/topics.ts'
import { seededRandom } from '../../../../src/lib/prng.ts'
import { mqttNames, namesOfFilter } from '../../../../src/message/mqtt-names.ts'
import { pagesOf, recordOf } from './records.ts'

/** MQTT 5 §4.7, level by level. */
function model(filter: string, topic: string): boolean {
  if (topic.startsWith('$') && /^[+#]/.test(filter)) return false
  const wanted = filter.split('/')
  const levels = topic.split('/')
  const isOpen = wanted.at(-1) === '#' && wanted.pop() === '#'
  const fits = isOpen ? levels.length >= wanted.length : levels.length === wanted.length
  return fits && wanted.every((level, at) => level === '+' || level === levels[at])
}

const retain = (retained: RetainedMessages, topic: string, queueOffset: number, payload = 'x'): void =>
  retained.set(recordOf({ topic, payload: Buffer.from(payload) }, queueOffset))

test('the tree, the names and the retained messages agree with the specification, also beyond the indexed levels', () => {
  const random = seededRandom(1)
  const name = (levels: readonly string[]): string => {
    const shared = Array.from({ length: random.integer(0, 1) * (INDEXED_LEVELS - 2) }, () => 'a')
    const own = Array.from({ length: random.integer(1, 4) }, () => levels[random.integer(0, levels.length - 1)])
    return [...shared, ...own].join('/') || 'a'
  }
  const filters = Array.from({ length: 300 }, (_, at) => name(['a', 'ab', '', '$', '+', '+']) + (at % 3 ? '' : '/#'))
  const tree = new FilterTree<number>()
  for (const [at, filter] of filters.entries()) tree.add(filter, at)
  const retained = new RetainedMessages()
  const live = new Map<string, number>()
  for (let queueOffset = 0; queueOffset < 400; queueOffset++) {
    const topic = name(['a', 'ab', '', '$'])
    const expected = filters.flatMap((filter, at) => (model(filter, topic) ? at : []))
    expect(tree.match(topic, { units: 0 }).sort((a, b) => a - b)).toEqual(expected)
    const names = new Set(mqttNames(recordOf({ topic }, 0)))
    const isListed = (filter: string) =>
      namesOfFilter(filter)?.some((list) => list.every((each) => names.has(each))) ?? true
    expect(filters.filter((filter) => model(filter, topic) && !isListed(filter))).toEqual([])
    // The names ignore only the deepest levels, the rule for `$`, and how many levels precede `#`.
    if (topic.split('/').length < 5 && !topic.startsWith('$')) {
      expect(filters.filter((filter) => !filter.endsWith('+/#') && isListed(filter) && !model(filter, topic))).toEqual(
        [],
      )
    }
    live.delete(topic)
    if (queueOffset % 4 > 0) live.set(topic, queueOffset)
    retain(retained, topic, queueOffset, live.has(topic) ? 'x' : '')
  }
  for (const filter of ['#', ...filters]) {
    const expected = [...live].flatMap(([topic, queueOffset]) => (model(filter, topic) ? queueOffset : []))
    expect(pagesOf(retained, filter).flatMap(({ queueOffsets }) => queueOffsets)).toEqual(expected)
  }
})

test('matches a prefix if a topic that starts with it can match', () => {
  const matching = ['a/#', 'a/+', 'a/+/c', 'a/bc', '+/b/c', 'a/b', 'a', '+', 'a/c/#'].filter((filter) =>
    matches(filter, 'a/b', true),
  )
  expect(matching).toEqual(['a/#', 'a/+', 'a/+/c', 'a/bc', '+/b/c', 'a/b'])
})

test('looks up retained messages by level, and pages a filter that selects no level', () => {
  const retained = new RetainedMessages()
  for (let at = 0; at < 5_000; at++) retain(retained, `fleet/device-${at}/state`, at)
  for (const filter of ['+/device-7/state', 'fleet/device-7/#', '+/+/alarm']) {
    expect(retained.find(filter, 0, Infinity).units).toBeLessThan(10)
  }
  for (const [filter, count] of [
    ['#', 5_000],
    ['+/+/+/+', 0],
  ] as const) {
    const pages = pagesOf(retained, filter)
    expect(pages.length).toBeGreaterThan(2)
    expect(pages.flatMap(({ queueOffsets }) => queueOffsets)).toHaveLength(count)
  }
})

test('counts the work for filters that do not match', () => {
  const tree = new FilterTree<number>()
  for (let at = 0; at < 4_096; at++) {
    tree.add(
      `${at
        .toString(2)
        .padStart(16, '0')
        .replace(/./g, (bit) => (bit === '1' ? '+/' : 'a/'))}x`,
      at,
    )
  }
  const work = { units: 0 }
  expect(tree.match(`${'a/'.repeat(16)}y`, work)).toEqual([])
  expect(work.units).toBeGreaterThan(1_000)
})
