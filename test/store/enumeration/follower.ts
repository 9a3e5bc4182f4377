/** The persistent state of a real node, driven as Raft drives a follower. It remembers what it has promised. */
import { encodeMembership } from '../../../src/broker/foundation/replication/raft-log.ts'
import { LATEST_LEVEL } from '../../../src/domain/feature-levels.ts'
import { present } from '../../../src/lib/assert.ts'
import { sleep } from '../../../src/lib/clock.ts'
import { frameCrc } from '../../../src/message/entry-frame.ts'
import type { SnapshotSource } from '../../../src/raft/protocol/ports.ts'
import type { Machine } from '../../server/machine.ts'
import { draftOf, framesAfter } from '../commitlog/log-support.ts'

/** What the leader and the other voters rely on. Frames are identified by their checksums. */
export interface Promises {
  /** The frames that were received and not truncated, by index. */
  readonly frames: readonly number[]
  /** The frames of a truncation that is not acknowledged yet, which may return. */
  readonly truncating: readonly number[]
  readonly acknowledgedIndex: number
  /** Entries up to this index may be deleted. */
  readonly startIndex: number
  readonly term: number
  /** Entries may have been acknowledged before they were flushed. */
  readonly isAsync: boolean
}

export const NO_PROMISES: Promises = {
  frames: [],
  truncating: [],
  acknowledgedIndex: 0,
  startIndex: 0,
  term: 0,
  isAsync: false,
}

const MEMBERSHIP = encodeMembership({ voters: ['n0', 'n1', 'n2'], outgoing: [], learners: [] })
/** Entry 1 is the membership, and each later one has one message of the same queue. */
export const queueOffsetOf = (index: number): number => index - 2

export class Follower {
  readonly machine: Machine
  promises: Promises
  #process: Awaited<ReturnType<Machine['open']>> | undefined

  constructor(machine: Machine, promises = NO_PROMISES) {
    this.machine = machine
    this.promises = promises
  }

  get state() {
    return present(this.#process, 'a running node').state
  }

  async start(): Promise<void> {
    this.#process = await this.machine.open()
    const { log } = this.state
    const { frames, startIndex } = this.promises
    const found = frames.slice(0, log.end.index + 1)
    for (let index = log.start.index + 1; index <= log.end.index; index++) {
      found[index] = frameCrc(Buffer.concat((await log.read(index, index, 1))?.bytes ?? []), 0)
    }
    // A node that starts tells the leader how far its log reaches.
    this.#promise({ frames: found, truncating: [], acknowledgedIndex: log.end.index, startIndex, isAsync: false })
  }

  async join(): Promise<void> {
    await this.state.raiseFeatureLevel(LATEST_LEVEL)
    await this.vote()
    await this.receive(0)
  }

  async stop(): Promise<void> {
    await this.state.close()
    await this.state.directory.close()
  }

  async vote(): Promise<void> {
    const { stableStore } = this.state
    const term = stableStore.load().term + 1
    await stableStore.save({ ...stableStore.load(), term, vote: 'n1' })
    this.#promise({ term })
  }

  /** Appends one entry, and acknowledges it once it is stable. */
  async receive(bodyBytes: number, endsSegment = false): Promise<void> {
    const { log, stableStore } = this.state
    const { term } = stableStore.load()
    const index = log.end.index + 1
    const draft = { ...draftOf(index + term, bodyBytes), queueOffsets: [queueOffsetOf(index)] }
    const bytes = framesAfter(log.end, term, [index === 1 ? Buffer.from(MEMBERSHIP) : draft], () => endsSegment)
    log.appendFrames({ first: index, last: index, bytes }, [{ term, first: index, last: index }])
    this.#promise({ frames: Object.assign(this.promises.frames.slice(0, index), { [index]: log.end.crc }) })
    await log.stable()
    this.#promise({ acknowledgedIndex: Math.max(index, this.promises.acknowledgedIndex), truncating: [] })
  }

  /** Receives entries faster than the disk syncs, so that their flushes overlap if they can. */
  async receiveBurst(...bodiesBytes: number[]): Promise<void> {
    const { clock } = this.machine
    await Promise.all(bodiesBytes.map((bytes, at) => sleep(clock, 15 * at).then(() => this.receive(bytes))))
  }

  /** A new leader replaces the last entries. */
  async truncate(count: number): Promise<void> {
    await this.vote()
    const index = this.state.log.end.index - count
    const { frames } = this.promises
    this.#promise({ frames: frames.slice(0, index + 1), truncating: frames.slice(index + 1), acknowledgedIndex: index })
    this.state.log.truncateAfter(index)
    await this.receive(700)
  }

  async setFlushMode(mode: 'sync' | 'async'): Promise<void> {
    if (mode === 'async') this.#promise({ isAsync: true })
    this.state.setDurable(mode === 'sync')
    await this.rest()
  }

  /** Waits for the background work, such as the sync mark. */
  rest(): Promise<void> {
    return sleep(this.machine.clock, 300)
  }

  /** Applies the whole log. */
  async apply(): Promise<void> {
    const { state, tables } = present(this.#process, 'a running node')
    const { log, store } = state
    while (store.endOffset < log.end.offset) store.apply(present(await log.frameAt(store.endOffset), 'a frame'))
    if (tables.lastAppliedIndex < log.end.index) tables.begin(log.end)
  }

  /** Retention deletes all segments but the last. */
  async deleteSegments(): Promise<void> {
    const { log, store } = this.state
    const { endOffset, lastIndex } = present(log.segments().at(-2), 'a full segment')
    await this.apply()
    this.#promise({ startIndex: lastIndex })
    await store.moveLogStart(endOffset)
    await log.dropBefore(endOffset)
  }

  async installSnapshot(source: SnapshotSource): Promise<void> {
    const { index } = source.meta.start
    const chunks = async function* (): AsyncGenerator<Uint8Array> {
      yield await source.read(0, source.meta.byteLength)
    }
    this.#promise({ startIndex: index })
    await this.state.installSnapshot(source.meta, chunks())
    this.#promise({ acknowledgedIndex: index })
  }

  async backUp(): Promise<void> {
    await this.apply()
    const backup = await this.state.openBackup({}, () => Promise.resolve())
    await backup.read(0, backup.snapshotBytes, () => undefined)
    await backup.read(backup.snapshotBytes, backup.logBytes, () => undefined)
    backup.close()
  }

  #promise(change: Partial<Promises>): void {
    this.promises = { ...this.promises, ...change }
  }
}
