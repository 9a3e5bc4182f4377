import { pack, unpack } from 'msgpackr'
import { describe, expect, test } from 'vitest'
import { ProducerSessions } from '../../../../src/broker/messaging/deduplication/producer-sessions.ts'
import { SendsTable } from '../../../../src/broker/messaging/deduplication/sends-table.ts'
import { TopicWindows, type WindowEntry } from '../../../../src/broker/messaging/deduplication/topic-windows.ts'
import { digestRows } from '../../../../src/broker/foundation/metadata/table-rows.ts'
import { seededRandom } from '../../../../src/lib/prng.ts'
import { parseSendId, SendSequence } from '../../../../src/message/send-id.ts'

/** Records one single-message send, whose offsets are derived from its sequence. */
function add(sessions: ProducerSessions, producerId: string, sequence: number, firstPending = 0): void {
  sessions.add({ producerId, sequence, firstPending }, 1, [3, 0, sequence, 1, sequence * 100])
}

const entry = (digest: string, storedMs: number): WindowEntry => [digest, storedMs, 1, 2, 3, 0, '']

test('a send id names the lowest sequence that has not ended', () => {
  const sequences = new SendSequence('p')
  const a = sequences.begin()
  const b = sequences.begin()
  const c = sequences.begin()
  sequences.end(b)
  expect(sequences.idOf(c)).toBe('p:2:0')
  sequences.end(a)
  expect(parseSendId(sequences.idOf(c))).toEqual({ producerId: 'p', sequence: 2, firstPending: 2 })
})

describe('producer sessions', () => {
  test('find sends that were stored out of order, and each send of a run', () => {
    const sessions = new ProducerSessions()
    for (const sequence of [9, 1, 7]) add(sessions, 'p', sequence)
    sessions.add({ producerId: 'p', sequence: 3, firstPending: 0 }, 2, [0, 0, 30, 2, 300, 310, 1, 55, 40, 1, 400])
    const found = Array.from({ length: 11 }, (_, sequence) => sequence).filter(
      (n) => sessions.find('p', n) !== undefined,
    )
    expect(found).toEqual([1, 3, 4, 7, 9])
    expect(sessions.find('p', 4)).toEqual({ queueId: 1, timerMs: 55, queueOffset: 40, offsets: [400] })
  })

  test('keep only what the producer may still retry', () => {
    const sessions = new ProducerSessions()
    for (let sequence = 2; sequence < 1_000; sequence++) add(sessions, 'p', sequence, sequence - 2)
    expect(sessions.rows.get('p')?.runs).toHaveLength(3)
    expect(sessions.find('p', 996)).toBe('forgotten')
  })

  test('keep the idle producer of a small owner while a large one adds producers', () => {
    const sessions = new ProducerSessions({ maxProducers: 2, maxSize: 1_000 }, (producerId) => producerId !== 'idle')
    for (const producerId of ['idle', 'a', 'b', 'c']) {
      sessions.add({ producerId, sequence: 0, firstPending: 0 }, 1, [0, 0, 0, 1, 0])
    }
    expect([...sessions.rows.keys()]).toEqual(['idle', 'c'])
  })

  test('evict the least recently active producer', () => {
    const sessions = new ProducerSessions({ maxProducers: 2, maxSize: 1_000 })
    for (const [sequence, producerId] of ['a', 'b', 'a', 'c'].entries()) add(sessions, producerId, sequence)
    expect([...sessions.rows.keys()]).toEqual(['a', 'c'])
  })

  test('never report a send as new after dropping its result for lack of space', () => {
    const sessions = new ProducerSessions({ maxProducers: 2, maxSize: 200 })
    for (let sequence = 0; sequence < 100; sequence++) add(sessions, 'p', sequence)
    expect(sessions.rows.get('p')?.runs.length).toBeLessThan(10)
    for (let sequence = 0; sequence < 100; sequence++) expect(sessions.find('p', sequence)).toBeDefined()
  })
})

describe('topic windows', () => {
  test('drop expired messages', () => {
    const windows = new TopicWindows()
    for (let nowMs = 0; nowMs < 10_000; nowMs++) windows.add('t', 300, entry(`${nowMs}`, nowMs))
    expect(windows.rows.size).toBeLessThanOrEqual(3)
    expect([windows.find('t', '0'), windows.find('t', '9700')]).toEqual([undefined, entry('9700', 9700)])
  })

  test('do not let many small topics of one owner displace the keys of another', () => {
    const windows = new TopicWindows()
    for (let n = 0; n < 300; n++) windows.add('honest', 1e6, entry(`${n}`, 0))
    for (let n = 0; n < 5_000; n++) {
      windows.add(`shop-${n % 500}`, 1e6, entry(`${n}`, 1))
      windows.limitTo(1_000, 1, (topic) => topic.slice(0, 4))
    }
    expect(windows.find('honest', '0')).toBeDefined()
  })

  test('take the excess from the largest topic', () => {
    const windows = new TopicWindows()
    windows.add('quiet', 1e6, entry('q', 0))
    for (let n = 0; n < 5_000; n++) {
      windows.add('busy', 1e6, entry(`${n}`, 1))
      windows.limitTo(1_000, 1)
    }
    expect(['0', '4999'].map((digest) => windows.find('busy', digest) !== undefined)).toEqual([false, true])
    expect(windows.find('quiet', 'q')).toBeDefined()
  })
})

test('a table that is reloaded from its incremental snapshots evicts like one that never restarted', () => {
  const limits = { maxProducers: 5, maxSize: 300 }
  const running = new SendsTable(() => true, limits)
  const restarted = new SendsTable(() => true, limits)
  const saved = new Map<string, Buffer>()
  const random = seededRandom(1)
  for (let step = 0; step < 3_000; step++) {
    const producer = random.integer(0, 7)
    const topic = random.integer(0, 3)
    const windowMs = random.integer(1, 2_000)
    for (const { sessions, windows } of [running, restarted]) {
      add(sessions, `p${producer}`, step, Math.max(0, step - 40))
      windows.add(`t${topic}`, windowMs, entry(`${step % 900}`, step))
      windows.limitTo(700, step)
    }
    if (step % 97 !== 0) continue
    for (const [key, value] of restarted.takeChanges()) {
      if (value === undefined) saved.delete(key)
      else saved.set(key, Buffer.from(pack(value)))
    }
    restarted.load([...saved.keys()].sort().map((key) => [key, unpack(saved.get(key) ?? Buffer.alloc(0))]))
    expect(digestRows(restarted.rows())).toBe(digestRows(running.rows()))
  }
})
