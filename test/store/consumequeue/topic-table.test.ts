import { fc, it } from '@fast-check/vitest'
import { expect } from 'vitest'
import { javaHashCode } from '../../../src/message/tags-code.ts'
import { bytesEqual, topicHash, type TopicRow, TopicTable } from '../../../src/store/consumequeue/topic-table.ts'

const name = fc.oneof(
  fc.string({ minLength: 1, maxLength: 12 }),
  fc.nat(300).map((n) => `topic-${n}`),
  // These have the same Java hash code.
  fc.constantFrom('AaAa', 'BBBB', 'AaBB'),
)
const isUtf8 = (text: string): boolean => Buffer.from(text).toString() === text
const step = fc.tuple(fc.constantFrom<('add' | 'remove')[]>('add', 'add', 'add', 'remove'), name.filter(isUtf8))

it.prop([fc.array(step, { maxLength: 300 })])('finds exactly the added topics by their UTF-8 bytes', (steps) => {
  const table = new TopicTable<TopicRow>()
  const rows = new Map<string, TopicRow>()
  const find = (topic: string): TopicRow | undefined => {
    const bytes = Buffer.from(`before${topic}after`)
    const length = Buffer.byteLength(topic)
    return table.find(bytes, 6, length, topicHash(bytes, 6, length))
  }
  for (const [what, topic] of steps) {
    const row = rows.get(topic)
    expect(find(topic)).toBe(row)
    if (what === 'add' && row === undefined) {
      const added = { bytes: Buffer.from(topic), hash: javaHashCode(topic) }
      rows.set(topic, added)
      table.add(added)
    }
    if (what === 'remove' && row !== undefined) {
      rows.delete(topic)
      table.remove(row)
    }
  }
  for (const [topic, row] of rows) expect(find(topic)).toBe(row)
  table.clear()
  for (const topic of rows.keys()) expect(find(topic)).toBeUndefined()
})

it('detects a difference in any byte and ignores the surrounding bytes', () => {
  const name = Buffer.from('(abc)')
  const others = ['[[abc]]', '[[Xbc]]', '[[aXc]]', '[[abX]]'].map((other) => Buffer.from(other))
  expect(others.map((other) => bytesEqual(name, 1, other, 2, 3))).toEqual([true, false, false, false])
})

it('omits topics instead of searching a long run of equal hashes', () => {
  const table = new TopicTable<TopicRow>()
  const rows = Array.from({ length: 1_024 }, (_, at) => {
    const topic = at.toString(2).padStart(10, '0').replaceAll('0', 'Aa').replaceAll('1', 'BB')
    return { bytes: Buffer.from(topic), hash: javaHashCode(topic) }
  })
  const found = () => rows.filter((row) => table.find(row.bytes, 0, row.bytes.length, row.hash) === row)
  for (const row of rows) table.add(row)
  expect(found()).toHaveLength(128)
  for (const row of rows) table.remove(row)
  expect(found()).toEqual([])
})
