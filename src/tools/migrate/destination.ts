/**
 * The data directory of a node while a migration fills it. It uses the log, state machine and tables of a running node.
 */
import { existsSync, readFileSync, rmSync } from 'node:fs'
import { dirname, isAbsolute, join, relative, resolve } from 'node:path'
import type { BrokerOptions } from '../../broker/foundation/config/options.ts'
import { createTables, type Tables } from '../../broker/features.ts'
import { BROKER_OWNER } from '../../broker/foundation/limits/owner.ts'
import { encodeCommand } from '../../broker/foundation/metadata/command-codec.ts'
import type { ReplicatedState } from '../../broker/foundation/node/replicated-state.ts'
import { encodeMembership } from '../../broker/foundation/replication/raft-log.ts'
import type { StateMachine } from '../../broker/foundation/replication/state-machine.ts'
import { present } from '../../lib/assert.ts'
import { createPrivateFile, syncDirectory } from '../../lib/directories.ts'
import { FRAME_HEADER_BYTES, frameLength, frameRecordCount, frameRecordsStart } from '../../message/entry-frame.ts'
import { lostFrame } from '../../message/lost-entry.ts'
import { decodeRecord, splitRecords } from '../../message/record.ts'
import { withoutEmpty } from '../../raft/membership/memberships.ts'
import { configuredMembership } from '../../server/core-options.ts'
import { stateMachineOf } from '../../server/node-core.ts'
import { type NodeState, openDataDirectory, openNodeState } from '../../server/node-state.ts'
import { type BrokerParts, featuresOf } from '../../server/running-broker.ts'
import { MIGRATION_MARKER, nodeFileSystem, rejectRocketMqStore, usedRatio } from '../../store/index.ts'
import { entriesOf } from '../backup/restore-backup.ts'
import { type Entry, Tally } from './convert.ts'
import { refused } from './errors.ts'
import type { Findings } from '../../domain/migration-findings.ts'

const TERM = 1
/** How much is written between two flushes. */
const FLUSH_BYTES = 8 << 20
/** The size of a data directory relative to its messages. */
const WITH_INDEXES = 1.1
const READ_BYTES = 1 << 20
/** At least the size of a row of a lost-entry marker, without its topic. */
const LOST_ROW_BYTES = 48

const markerOf = ({ storePathRootDir }: BrokerOptions): string => join(storePathRootDir, MIGRATION_MARKER)

/**
 * Rejects with `MIGRATION_REFUSED` or `STORE_ROCKETMQ` unless the node is empty or has an interrupted migration. Only
 * reads.
 */
export async function checkDestination(options: BrokerOptions, source: string): Promise<void> {
  if (options.role === 'slave') {
    throw refused('a slave copies its master: migrate to the master, and start the slave empty')
  }
  for (const directory of [options.storePathRootDir, options.storePathCommitLog]) {
    await rejectRocketMqStore(nodeFileSystem, directory)
    const within = relative(source, directory)
    if (!within.startsWith('..') && !isAbsolute(within)) {
      throw refused(`${directory} is inside the source: choose another storePathRootDir and storePathCommitLog`)
    }
  }
  const [entry] = await entriesOf(options, nodeFileSystem)
  if (entry !== undefined && !existsSync(markerOf(options))) {
    throw refused(`the data directory is not empty: it contains ${entry}; move its contents away`)
  }
}

/** Reports a disk that `bytes` of messages would fill so far that the node deletes some of them when it starts. */
export async function checkSpace(
  options: BrokerOptions,
  bytes: number,
  { fileSystem = nodeFileSystem }: BrokerParts,
  findings: Findings,
): Promise<void> {
  const { cleanFileForciblyEnable, diskSpaceCleanForciblyRatio, mappedFileSizeCommitLog, storePathCommitLog } = options
  // Skip the check below one segment, because only full segments are deleted. Also skip it when resuming: the
  // interrupted attempt has passed it, and its data would now be counted twice.
  if (cleanFileForciblyEnable !== true || bytes < mappedFileSizeCommitLog || existsSync(markerOf(options))) return
  let path = resolve(storePathCommitLog)
  while (!existsSync(path) && path !== dirname(path)) path = dirname(path)
  const { totalBytes, freeBytes } = await fileSystem.space(path)
  const percent = Math.ceil(100 * usedRatio({ totalBytes, freeBytes: freeBytes - WITH_INDEXES * bytes }))
  if (percent <= diskSpaceCleanForciblyRatio) return
  const limit = `above diskSpaceCleanForciblyRatio (${diskSpaceCleanForciblyRatio}%)`
  findings.add('retention', `the disk of ${storePathCommitLog} would be ${percent}% full, which is ${limit}`)
}

/** Tables that are not attached to a node yet. `state` is asked for when the first entry is applied. */
export function offlineTables(
  options: BrokerOptions,
  parts: BrokerParts,
  state: () => NodeState | undefined,
): ReplicatedState<Tables> {
  const context: Parameters<typeof createTables>[0] = {
    options,
    clock: parts.clock,
    proposals: { commandWithRecords: () => Promise.reject(new Error('the node is offline')) },
    timerIndex: () => state()?.timers,
    deletingTopic: () => {},
    topicDeleted: (topic, index) => state()?.store.deleteTopic(topic, index),
  }
  return createTables(context, featuresOf(parts))
}

/** For a dry run: throws `BROKER_LIMIT_EXCEEDED` where `Destination.append` would. */
export function rehearse({ owners, byName }: ReplicatedState<Tables>, { command, drafts, timestampMs }: Entry): void {
  if (command === undefined) return
  owners.checkRoom([command])
  // A command with records needs their positions in the log.
  if (drafts === undefined) byName.get(command.table)?.apply(command.op, command.args, { timestampMs })
  owners.chargeTo(BROKER_OWNER)
}

/**
 * Throws `MIGRATION_REFUSED` if the directory has an interrupted migration of another log. Returns whether it has one
 * of this log.
 */
export async function isResumable(options: BrokerOptions, clusterId: string): Promise<boolean> {
  const marker = markerOf(options)
  // A marker with nothing else beside it may be incomplete, so its contents are ignored.
  if ((await entriesOf(options, nodeFileSystem)).every((entry) => entry === marker)) return false
  if (existsSync(marker) && readFileSync(marker, 'utf8') === clusterId) return true
  throw refused(
    `${options.storePathRootDir} has an interrupted migration with another source, configuration or version; empty it to start again`,
  )
}

export class Destination {
  readonly replicated: ReplicatedState<Tables>
  readonly #options: BrokerOptions
  readonly #parts: BrokerParts
  readonly #clusterId: string
  readonly #failed = Promise.withResolvers<Error>()
  #failure: Error | undefined
  #state: NodeState | undefined
  #machine: StateMachine | undefined
  /** What the log takes for the current time. */
  #timestampMs = 0
  /** The index of the last entry that was passed to `append`. */
  #index = 0
  #flushedOffset = 0
  #flushing: Promise<unknown> = Promise.resolve()

  /** `clusterId` must identify the entries, because nodes with the same id take their logs to be equal. */
  constructor(options: BrokerOptions, parts: BrokerParts, clusterId: string) {
    this.#options = options
    this.#parts = { ...parts, clock: { ...parts.clock, nowMs: () => this.#timestampMs } }
    this.#clusterId = clusterId
    this.replicated = offlineTables(options, this.#parts, () => this.#state)
  }

  get state(): NodeState {
    return present(this.#state, 'an open destination')
  }

  /** Opens the directory, and returns the bytes that an interrupted attempt has left in it. */
  async open(timestampMs: number): Promise<number> {
    const options = this.#options
    const parts = this.#parts
    this.#timestampMs = timestampMs
    await this.#claim()
    const directory = await openDataDirectory(options, parts, true)
    const fatal = (error: Error): void => {
      this.#failure ??= error
      this.#failed.resolve(error)
      this.#state?.abortRetries()
    }
    const onDiskFull = (isFull: boolean): unknown =>
      isFull &&
      fatal(refused(`the disk of ${options.storePathCommitLog} is full: free some space, and repeat the command`))
    const onCorruption = (): void =>
      fatal(refused(`${options.storePathCommitLog} is corrupt: empty the data directory and retry`))
    try {
      this.#state = await openNodeState(directory, {
        options,
        parts,
        tables: this.replicated,
        onDiskFull,
        onCorruption,
        fatal,
      })
    } catch (error) {
      await directory.close()
      throw error
    }
    const { state, replicated } = this
    const batchApplied = (): void => {
      state.store.takeTouched()
      state.store.logical.takeTouched()
    }
    this.#machine = stateMachineOf({ parts, state, replicated, applied: () => {}, batchApplied, fatal })
    const { offset: bytes, index } = state.log.end
    const membership = withoutEmpty({ ...configuredMembership(options), clusterId: this.#clusterId })
    await this.#saveHardState(false)
    await directory.join(this.#clusterId)
    if (index === 0) state.log.appendMembership({ index: 1, term: TERM }, encodeMembership(membership))
    this.#index = 1
    await this.#apply()
    return bytes
  }

  /**
   * Appends and applies the next entry, unless an earlier attempt has. Rejects with `BROKER_LIMIT_EXCEEDED` if a table
   * is full.
   */
  async append({ timestampMs, command, drafts = [], queueOffsets = [], lost }: Entry): Promise<void> {
    const { log } = this.state
    const id = { index: ++this.#index, term: TERM }
    if (id.index <= log.end.index) return
    if (command !== undefined) this.replicated.owners.checkRoom([command])
    this.#timestampMs = timestampMs
    if (lost === undefined) {
      log.append(id, { records: drafts, queueOffsets, command: command && encodeCommand(command) })
    } else this.#appendLost(id.index, lost)
    await this.#apply()
    if (log.end.offset - this.#flushedOffset < FLUSH_BYTES) return
    this.#flushedOffset = log.end.offset
    await this.#unlessFailed(this.#flushing)
    // A failed write is reported to `fatal`.
    this.#flushing = log.flush().catch(() => undefined)
  }

  /** Reads the whole log back. */
  async tally(progress: (doneBytes: number, totalBytes: number) => Promise<void>): Promise<Tally> {
    const { log } = this.state
    await this.#unlessFailed(log.flush())
    const tally = new Tally()
    for (let index = 1, doneBytes = 0; index <= log.end.index;) {
      const { last, bytes } = present(await log.read(index, log.end.index, READ_BYTES), 'the entries of the log')
      for (const { buffer, byteOffset, byteLength } of bytes) {
        const frames = Buffer.from(buffer, byteOffset, byteLength)
        for (let at = 0; at < frames.length; at += frameLength(frames, at)) {
          if (frameRecordCount(frames, at) === 0) continue
          const records = frames.subarray(frameRecordsStart(frames, at), at + frameLength(frames, at))
          // The log has verified the checksum of the frame, which was computed with those of its bodies.
          for (const record of splitRecords(records)) tally.add(decodeRecord(record, 0, false))
        }
        doneBytes += byteLength
      }
      await progress(doneBytes, log.end.offset)
      index = last + 1
    }
    return tally
  }

  /** Makes everything durable, and then lets the node start. */
  async complete(): Promise<void> {
    const { state } = this
    await this.#saveHardState(true)
    this.#machine?.stop()
    await this.#unlessFailed(state.close())
    this.#state = undefined
    try {
      rmSync(markerOf(this.#options))
      syncDirectory(this.#options.storePathRootDir)
    } finally {
      await state.directory.close()
    }
  }

  /** Keeps what is written for the next attempt. */
  async abandon(): Promise<void> {
    this.#machine?.stop()
    try {
      await this.#state?.abandon()
    } finally {
      await this.#state?.directory.close()
    }
  }

  async #claim(): Promise<void> {
    if (await isResumable(this.#options, this.#clusterId)) return
    const marker = markerOf(this.#options)
    rmSync(marker, { force: true })
    createPrivateFile(marker, this.#clusterId)
  }

  #saveHardState(isSynced: boolean): Promise<void> {
    return this.state.stableStore.save({ term: TERM, vote: null, isSynced, trusted: true, clusterId: this.#clusterId })
  }

  /**
   * The marker keeps the queue dense. Readers skip its messages, as they do after corruption that no replica can
   * repair.
   */
  #appendLost(index: number, { topic, queueId, queueOffset, count }: NonNullable<Entry['lost']>): void {
    const { log } = this.state
    const { offset, crc: previousCrc, timestampMs } = log.end
    const messages = Array.from({ length: count }, (_, at) => {
      return {
        topic,
        queueId,
        queueOffset: queueOffset + at,
        offset: offset + FRAME_HEADER_BYTES + at,
        size: 1,
        tagsCode: 0,
      }
    })
    const length = FRAME_HEADER_BYTES + (count + 1) * (Buffer.byteLength(topic) + LOST_ROW_BYTES)
    const position = { index, term: TERM, offset, timestampMs, previousCrc, endsSegment: false }
    const range = { first: index, last: index }
    log.appendFrames({ ...range, bytes: [lostFrame({ position, length, messages, crc: undefined })] }, [
      { ...range, term: TERM },
    ])
  }

  async #apply(): Promise<void> {
    const machine = present(this.#machine, 'a state machine')
    const { index } = this.state.log.end
    machine.committed(index, true)
    if (machine.appliedIndex < index) await this.#unlessFailed(machine.whenApplied(index))
    if (this.#failure !== undefined) throw this.#failure
  }

  async #unlessFailed(work: Promise<unknown>): Promise<void> {
    try {
      await Promise.race([work, this.#failed.promise])
    } catch (error) {
      throw this.#failure ?? error
    }
    if (this.#failure !== undefined) throw this.#failure
  }
}
