import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { judge } from '../../chaos/verdict.ts'
import { type HistoryEvent, historyWriter } from '../../src/tools/load/history.ts'
import { temporaryFolder } from '../support/temporary-folder.ts'

const ORDERED = 100
const queue = 'T@b@0'
const acknowledged = (sequence: number, queueOffset: number): HistoryEvent => {
  return { type: 'acknowledged', atMs: sequence, producer: ORDERED, sequence, queue, queueOffset, mayBeTwice: false }
}
const received = (sequence: number, queueOffset: number): HistoryEvent => {
  return { type: 'received', atMs: 100, reader: 'r', producer: ORDERED, sequence, queue, queueOffset }
}
const undecided: HistoryEvent = { type: 'undecided', atMs: 9, producer: 1, sequence: 9, code: 'CLIENT_X' }

/** The second and third were lost, and their places given to the fourth and fifth. */
const withLoss = [acknowledged(1, 0), acknowledged(2, 1), acknowledged(3, 2), acknowledged(4, 1), acknowledged(5, 2)]
const kept = [received(1, 0), received(4, 1), received(5, 2)]

const declared = [
  { term: 2, maxBytes: 999, inDoubt: false, found: { messages: 2, bytes: 256, unrecoverableBytes: 0, reports: [] } },
]
const usual = {
  scenario: {},
  workload: 'own',
  mode: { flush: 'sync', replication: 'async' },
  run: 'run',
  cluster: { nodes: [] },
  isRead: true,
  rounds: [{ startMs: 0, lastTerm: 2 }],
  declared,
} as const

async function reasons(
  events: readonly HistoryEvent[],
  seen: readonly HistoryEvent[],
  other: Partial<Parameters<typeof judge>[0]> = {},
): Promise<readonly string[]> {
  const historyPath = join(temporaryFolder(), 'history')
  const files = [[historyPath, events] as const, [`${historyPath}.consumer`, seen] as const]
  for (const [path, lines] of files) {
    const writer = historyWriter(path)
    for (const line of lines) writer.append(line)
    writer.close()
  }
  return (await judge({ ...usual, historyPath, ...other })).reasons
}

describe('where replication is asynchronous', () => {
  test('a loss that the group declared is allowed, and so is what stands in its places', async () => {
    expect(await reasons(withLoss, kept)).toEqual([])
  })

  test('a loss that it did not declare is not', async () => {
    expect(await reasons(withLoss, kept, { declared: [] })).toEqual(['round 1 lost 2, and the group declared 0'])
  })

  test('messages that lie in another order than they were sent are told beside an allowed loss', async () => {
    const swapped = [acknowledged(6, 4), acknowledged(7, 3)]
    const found = await reasons([...withLoss, ...swapped], [...kept, received(7, 3), received(6, 4)])
    expect(found).toEqual(['1 disordered', expect.stringContaining('sequence 7 of producer 100 at 3')])
  })
})

test('where replication waits nothing may be lost, declared or not', async () => {
  const found = await reasons(withLoss, kept, { mode: { flush: 'async', replication: 'sync' } })
  expect(found[0]).toBe('2 lost')
})

test('where all sends are to be answered one that is undecided fails', async () => {
  const events = [acknowledged(1, 0), undecided]
  expect(await reasons(events, [received(1, 0)])).toEqual([])
  expect(await reasons(events, [received(1, 0)], { scenario: { answersAll: true } })).toEqual(['1 failed or undecided'])
})
