/**
 * CommitLog micro-benchmarks: pipelined appends of entries with 1,000 records of 128 bytes, sequential reads, and the
 * time to open the log after a clean stop and after a kill.
 */
import { systemClock } from '../../src/lib/clock.ts'
import type { EntryDraft } from '../../src/message/entry-frame.ts'
import type { RecordDraft } from '../../src/message/record.ts'
import type { CommitLog } from '../../src/store/commitlog/commit-log.ts'
import { DataDirectory } from '../../src/store/directory/data-directory.ts'
import type { FlushMode } from '../../src/store/commitlog/group-commit.ts'
import { nodeFileSystem } from '../../src/store/fs/node-file-system.ts'
import { type CommitLogOptions, DEFAULT_COMMIT_LOG_OPTIONS, openCommitLog } from '../../src/store/recovery/open-log.ts'

const RECORDS_PER_ENTRY = 1000

export interface CommitLogResult {
  readonly recordsPerSecond: number
  readonly megabytesPerSecond: number
  readonly flushMs: { readonly p50: number; readonly p99: number }
  /** CPU time of all threads of the process. */
  readonly cpuMicrosPerRecord: number
  readonly bytes: number
}

export interface AppendCase {
  readonly directory: string
  readonly mode: FlushMode
  readonly entries: number
  readonly recordsPerEntry?: number
  /** Maximum number of entries that are not yet durable. */
  readonly ahead: number
}

/** Appends to the log in `directory` and closes it cleanly. */
export async function benchAppend(bench: AppendCase): Promise<CommitLogResult> {
  const { mode, entries, recordsPerEntry = RECORDS_PER_ENTRY } = bench
  const { log, directory } = await openAt(bench.directory, { mode })
  const draft = draftOf(recordsPerEntry)
  const latencies: number[] = []
  const from = log.end
  const cpu = process.cpuUsage()
  const startMs = systemClock.monotonicMs()
  const flight = { waiting: 0 }
  let wake: (() => void) | undefined
  for (let i = 1; i <= entries; i++) {
    log.append({ index: from.index + i, term: 1 }, draft)
    const appendedMs = systemClock.monotonicMs()
    flight.waiting++
    void Promise.resolve(log.stable()).then(() => {
      latencies.push(systemClock.monotonicMs() - appendedMs)
      flight.waiting--
      wake?.()
    })
    while (flight.waiting >= bench.ahead)
      await new Promise<void>((resolve) => {
        wake = resolve
      })
  }
  await log.stable()
  const elapsedMs = systemClock.monotonicMs() - startMs
  const used = process.cpuUsage(cpu)
  const bytes = log.end.offset - from.offset
  await log.close()
  await directory.close()
  latencies.sort((a, b) => a - b)
  const at = (share: number): number => latencies[Math.floor(latencies.length * share)] ?? 0
  return {
    recordsPerSecond: Math.round((entries * recordsPerEntry * 1000) / elapsedMs),
    megabytesPerSecond: Math.round(bytes / elapsedMs / 1000),
    flushMs: { p50: at(0.5), p99: at(0.99) },
    cpuMicrosPerRecord: (used.user + used.system) / (entries * recordsPerEntry),
    bytes,
  }
}

/** Reads the whole log, like a leader that serves a lagging follower. */
export async function benchRead(path: string): Promise<{ megabytesPerSecond: number }> {
  const { log, directory } = await openAt(path, {})
  const startMs = systemClock.monotonicMs()
  let bytes = 0
  for (let index = log.start.index + 1; index <= log.end.index; ) {
    const found = await log.read(index, log.end.index, 1 << 20)
    if (found === undefined) throw new Error(`entry ${index} is missing`)
    for (const part of found.bytes) bytes += part.length
    index = found.last + 1
  }
  const elapsedMs = systemClock.monotonicMs() - startMs
  await log.close()
  await directory.close()
  return { megabytesPerSecond: Math.round(bytes / elapsedMs / 1000) }
}

/** Measures the time to open the log. Unless `isClean`, leaves the log as a killed process would. */
export async function benchOpen(path: string, isClean: boolean): Promise<{ openMs: number; scannedBytes: number }> {
  const startMs = systemClock.monotonicMs()
  const { log, directory } = await openAt(path, {})
  const openMs = systemClock.monotonicMs() - startMs
  const { scannedBytes } = log.recovery
  if (isClean) await log.close()
  else await log.abandon()
  await directory.close()
  return { openMs, scannedBytes }
}

async function openAt(
  path: string,
  options: Partial<CommitLogOptions>,
): Promise<{ log: CommitLog; directory: DataDirectory }> {
  const owner = { nodeId: 'n0', group: 'bench' }
  const directory = await DataDirectory.open({
    fileSystem: nodeFileSystem,
    path,
    owner,
  })
  const log = await openCommitLog({
    directory,
    clock: systemClock,
    options: { ...DEFAULT_COMMIT_LOG_OPTIONS, ...options },
    hooks: {
      onDiskFull() {},
      onFailed(error) {
        throw error
      },
      onCorruption() {},
      installSnapshot: () => Promise.resolve(),
    },
  })
  if (directory.isNew) await directory.markInitialized()
  return { log, directory }
}

function draftOf(count: number): EntryDraft {
  const host = { ip: Buffer.from([127, 0, 0, 1]), port: 10911 }
  const record: RecordDraft = {
    topic: 'bench',
    queueId: 0,
    flag: 0,
    sysFlag: 0,
    bornTimestampMs: 1,
    bornHost: host,
    storeHost: host,
    reconsumeTimes: 0,
    preparedTransactionOffset: 0,
    body: Buffer.alloc(128, 97),
    properties: Buffer.alloc(0),
  }
  return {
    records: Array.from({ length: count }, () => record),
    queueOffsets: Array.from({ length: count }, (_, i) => i),
    command: undefined,
  }
}
