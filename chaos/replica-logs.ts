/** Reads the CommitLogs of stopped nodes directly from disk. */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { queueKey } from '../src/client/core/message-queue.ts'
import type { HistoryEvent } from '../src/tools/history/events.ts'
import { parseWorkloadBody } from '../src/tools/load/workload.ts'
import {
  frameCrc,
  frameEndsSegment,
  frameError,
  frameIndex,
  frameLength,
  frameRecordsStart,
  frameTerm,
} from '../src/message/entry-frame.ts'
import { unpackedRecords } from '../src/message/batch-record.ts'
import { decodeRecord } from '../src/message/record.ts'

export interface ReplicaLog {
  /** The node's id. */
  readonly id: string
  readonly broker: string
  /** The node's directory, in the layout of `raftmq up`. */
  readonly dir: string
}

const directoryOf = ({ dir }: ReplicaLog): string => join(dir, 'store', 'commitlog')

/** Calls `onFrame` for each frame in order, up to the first invalid one. */
function readFrames(log: ReplicaLog, onFrame: (buffer: Buffer, at: number) => void): void {
  const directory = directoryOf(log)
  const segments = readdirSync(directory)
    .filter((name) => /^\d+$/.test(name))
    .sort()
  for (const name of segments) {
    const buffer = readFileSync(join(directory, name))
    let at = 0
    let isAtEnd = false
    while (!isAtEnd && at < buffer.length && frameError(buffer, at, buffer.length) === undefined) {
      onFrame(buffer, at)
      isAtEnd = frameEndsSegment(buffer, at)
      at += frameLength(buffer, at)
    }
    if (!isAtEnd) return
  }
}

/** The log whose readable part ends with the highest term and index. Empty if no node has a log. */
export function mostUpToDate(logs: readonly ReplicaLog[]): readonly ReplicaLog[] {
  const ends = logs
    .filter((log) => existsSync(directoryOf(log)))
    .map((log) => {
      const end = { log, term: 0, index: 0 }
      readFrames(log, (buffer, at) => {
        end.term = frameTerm(buffer, at)
        end.index = frameIndex(buffer, at)
      })
      return end
    })
  return ends
    .sort((a, b) => b.term - a.term || b.index - a.index)
    .slice(0, 1)
    .map(({ log }) => log)
}

/** The workload's messages in a log, as `received` events of a reader named after the node. */
export function receivedBy(log: ReplicaLog, run: string): readonly HistoryEvent[] {
  const events: HistoryEvent[] = []
  readFrames(log, (buffer, at) => {
    const end = at + frameLength(buffer, at)
    for (const record of unpackedRecords(buffer.subarray(frameRecordsStart(buffer, at), end))) {
      const { topic, queueId, queueOffset, body } = decodeRecord(record, 0)
      const name = parseWorkloadBody(run, Buffer.from(body))
      if (name === undefined) continue
      const queue = queueKey({ topic, brokerName: log.broker, queueId })
      events.push({ type: 'received', atMs: 0, reader: `the log of ${log.id}`, queue, queueOffset, ...name })
    }
  })
  return events
}

/**
 * Reports entries that have the same index but different contents in two logs. A frame's checksum covers the previous
 * checksum, so equal checksums at an index imply equal logs up to it.
 */
export function differences(logs: readonly ReplicaLog[]): readonly string[] {
  const sums = logs.map((log) => {
    const byIndex = new Map<number, number>()
    readFrames(log, (buffer, at) => byIndex.set(frameIndex(buffer, at), frameCrc(buffer, at)))
    return { id: log.id, byIndex }
  })
  const [first, ...others] = sums
  return others.flatMap(({ id, byIndex }) => {
    const differing = [...byIndex].filter(([index, crc]) => (first?.byIndex.get(index) ?? crc) !== crc)
    return differing.length === 0
      ? []
      : [`${first?.id} and ${id} differ in ${differing.length} entries, first ${differing[0]?.[0]}`]
  })
}
