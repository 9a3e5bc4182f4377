import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, expect, test } from 'vitest'
import { differences, receivedBy, type ReplicaLog } from '../../chaos/replica-logs.ts'
import { verify } from '../../chaos/verdict.ts'
import { checkHistory } from '../../src/tools/history/checker.ts'
import type { HistoryEvent } from '../../src/tools/history/events.ts'
import { historyWriter } from '../../src/tools/load/history.ts'
import { workloadBody } from '../../src/tools/load/workload.ts'
import { draft } from '../message/drafts.ts'
import { entryLength, frameCrc, writeEntry, type EntryDraft } from '../../src/message/entry-frame.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const RUN = 'run'
let dir = ''

beforeEach(() => {
  dir = temporaryDirectory()
})

/** Writes a two-segment log with one entry per sequence number, all in queue 0. */
function writeLog(id: string, sequences: readonly number[], term = 1): ReplicaLog {
  const directory = join(dir, id, 'store', 'commitlog')
  mkdirSync(directory, { recursive: true })
  let offset = 0
  let previousCrc = 0
  let start = 0
  let frames: Buffer[] = []
  for (const [at, sequence] of sequences.entries()) {
    const entry = entryOf(sequence, at)
    const length = entryLength(entry)
    const frame = Buffer.alloc(length)
    const endsSegment = at === 1
    const position = { index: at + 1, term, offset, timestampMs: 1, previousCrc, endsSegment }
    writeEntry(entry, frame, 0, length, position)
    previousCrc = frameCrc(frame, 0)
    frames.push(frame)
    offset += length
    if (endsSegment || at === sequences.length - 1) {
      writeFileSync(join(directory, String(start).padStart(20, '0')), Buffer.concat([...frames, Buffer.alloc(100)]))
      frames = []
      start = offset
    }
  }
  return { id, broker: 'broker-a', dir: join(dir, id) }
}

function entryOf(sequence: number, queueOffset: number): EntryDraft {
  const record = draft({ topic: 'chaos', queueId: 0, body: workloadBody(RUN, { producer: 0, sequence }, 32) })
  return { records: [record], queueOffsets: [queueOffset], command: undefined }
}

const acknowledged = (sequence: number, queueOffset: number): readonly HistoryEvent[] => [
  { type: 'sent', atMs: 0, producer: 0, sequence },
  {
    type: 'acknowledged',
    atMs: 1,
    producer: 0,
    sequence,
    queue: 'chaos@broker-a@0',
    queueOffset,
    mayBeDuplicate: false,
  },
]

const history = [7, 8, 9].flatMap((sequence, at) => acknowledged(sequence, at))
const complete = { isComplete: true }

test('reads all segments of a log as received events', async () => {
  const events = receivedBy(writeLog('n0', [7, 8, 9]), RUN)
  expect(
    events.map((event) => (event.type === 'received' ? [event.reader, event.sequence, event.queueOffset] : [])),
  ).toEqual([
    ['the log of n0', 7, 0],
    ['the log of n0', 8, 1],
    ['the log of n0', 9, 2],
  ])
  expect((await checkHistory([...history, ...events], complete)).findings).toEqual([])
})

test('reports an acknowledged message that is missing from one log', async () => {
  const logs = [writeLog('n0', [7, 8, 9]), writeLog('n1', [7, 8])]
  const report = await checkHistory([...history, ...logs.flatMap((log) => receivedBy(log, RUN))], complete)
  expect(report.counts.lost).toBe(1)
  expect(differences(logs)).toEqual([])
})

test('reports logs with different contents at the same index', () => {
  const logs = [writeLog('n0', [7, 8, 9]), writeLog('n1', [7, 8, 9]), writeLog('n2', [7, 5, 9])]
  expect(differences(logs.slice(0, 2))).toEqual([])
  expect(differences(logs)).toEqual(['n0 and n2 differ in 2 entries, first 2'])
})

test('an aborted run is checked for loss against its most up-to-date log', async () => {
  const historyPath = join(dir, 'history')
  const writer = historyWriter(historyPath)
  for (const event of history) writer.append(event)
  writer.close()
  const mode = { flush: 'sync', replication: 'sync' } as const
  const run = { scenario: {}, workload: 'own', mode, historyPath, run: RUN, rounds: [], declared: [] } as const
  const reasonsOf = async (...logs: ReplicaLog[]) => (await verify({ ...run, logs, isRead: false })).reasons
  const whole = writeLog('n0', [7, 8, 9])
  const wiped = { id: 'n3', broker: 'broker-a', dir: join(dir, 'n3') }
  expect(await reasonsOf(writeLog('n1', [7]), whole, wiped)).toEqual([])
  expect(await reasonsOf(whole, writeLog('n2', [7, 8], 2))).toEqual(['1 lost', expect.stringContaining('log of n2')])
})
