import { RetentionService } from '../../../src/broker/maintenance/retention-service.ts'
import type { Command } from '../../../src/broker/common/ports.ts'
import type { SegmentInfo } from '../../../src/store/commitlog/commit-log.ts'
import type { DiskSpace } from '../../../src/store/fs/file-system.ts'
import { DEFAULT_RETENTION_OPTIONS } from '../../../src/store/commitlog/retention.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { RecordedLog } from '../../support/recorded-log.ts'

const PERIOD_MS = 10_000
const position = (offset: number) => ({ offset, index: offset / 10, term: 1, crc: 0, timestampMs: 0 })
export const used = (share: number): DiskSpace => ({ totalBytes: 100, freeBytes: 100 - share })

const follower = {
  next: 41,
  state: 'replicate',
  filled: true,
  lastContactMs: 10,
  isLost: false,
  isDiskGood: false,
} as const

interface World {
  /** The error with which the store's `moveLogStart` fails. */
  failure: Error | undefined
  isReplacing: boolean
  /** Runs during the store's `moveLogStart`. */
  meanwhile: () => void
  /** The start offsets of the log and of the store. */
  log: number
  store: number
  /** The applied and flushed offsets, capped at the end of the log. */
  applied: number
  flushed: number
  /** The follower's match index and disk usage. */
  held: number
  followerUsed: number
  isDiskFull: boolean
  /** The state of the space reserve. */
  reserve: 'none' | 'reserved' | 'released'
  /** The error with which growing the reserve fails. */
  reserveFailure: Error | undefined
  /** Reusable space in the queue files. */
  reusableBytes: number
  /** The group's log start as reported by the leader. */
  told: number
  /** Rewrites the pending messages before an offset. */
  keep: (offset: number) => number
  storedAgain: number
  /** Whether the first segment has pending messages. */
  isWaitedFor: boolean
  /** Bytes written after the last segment. */
  written: number
  /** Whether the leader reports that the group can write without this node. */
  isSpared: boolean
}

/** A leader whose log has four segments, each of 100 bytes and ten entries. The first `expired` have expired. */
export function begin({ expired = 0, held = 40, voters = ['n0', 'n1'], maxSegments = 10 } = {}) {
  const clock = new ManualClock()
  const log = new RecordedLog()
  const table = { offset: 0 }
  const leadership = { isReady: true }
  const proposed: Command[] = []
  const fatals: Error[] = []
  const disks = { data: used(10), log: used(10) }
  const world: World = {
    failure: undefined,
    isReplacing: false,
    meanwhile: () => undefined,
    log: 0,
    store: 0,
    applied: Infinity,
    flushed: Infinity,
    held,
    followerUsed: 0.1,
    reusableBytes: 0,
    isDiskFull: false,
    reserve: 'none',
    reserveFailure: undefined,
    told: 0,
    keep: () => Infinity,
    storedAgain: 0,
    isWaitedFor: false,
    written: 0,
    isSpared: false,
  }
  const segments: SegmentInfo[] = []
  const grow = (count: number): void => {
    for (let i = 0; i < count; i++) {
      const startOffset = segments.at(-1)?.endOffset ?? 0
      const at = startOffset / 100 + 1
      const lastTimestampMs = clock.nowMs() - (at <= expired ? 100 * 3_600_000 : 0)
      segments.push({ startOffset, endOffset: at * 100, lastIndex: at * 10, lastTimestampMs })
    }
  }
  grow(4)
  const end = (): number => segments.at(-1)?.endOffset ?? 0
  const service = new RetentionService({
    state: {
      log: {
        get start() {
          return position(world.log)
        },
        get end() {
          return position(end() + world.written)
        },
        get isDiskFull() {
          return world.isDiskFull
        },
        get flushed() {
          return position(Math.min(end(), world.flushed))
        },
        segments: () => segments,
        dropBefore: (offset) => Promise.resolve(void (world.log = offset)),
      },
      store: {
        clockSteps: [],
        get logStart() {
          return world.store
        },
        get reusableBytes() {
          return world.reusableBytes
        },
        get endOffset() {
          return Math.min(end(), world.applied)
        },
        moveLogStart(offset) {
          world.meanwhile()
          return world.failure === undefined
            ? Promise.resolve(void (world.store = offset))
            : Promise.reject(world.failure)
        },
      },
      folder: { space: () => Promise.resolve(disks) },
      reserve: {
        get isGiven() {
          return world.reserve === 'released'
        },
        grow: () =>
          world.reserveFailure === undefined
            ? Promise.resolve(void (world.reserve = 'reserved'))
            : Promise.reject(world.reserveFailure),
        give: () => Promise.resolve((world.reserve = 'released') === 'released'),
        giveHalf: () => Promise.resolve(false),
        lend: (work) => work(),
      },
    },
    isReplacing: () => world.isReplacing,
    table,
    proposals: {
      command(command) {
        proposed.push(command)
        return Promise.resolve()
      },
    },
    leadership,
    peers: {
      handle: () => undefined,
      ask: (peer, { method }) => {
        const space = used(peer === 'n1' ? 100 * world.followerUsed : 10)
        const disks = { data: space, log: space, startOffset: world.log }
        const meta = method === 'logStart' ? { offset: world.told, isSpared: world.isSpared } : disks
        return Promise.resolve({ meta, payload: Buffer.alloc(0) })
      },
    },
    pops: { keepBefore: () => Promise.resolve(Infinity) },
    timed: {
      keepBefore: (offset) => Promise.resolve(world.keep(offset)),
      waitsBefore: () => Promise.resolve(world.isWaitedFor),
      get storedAgainBytes() {
        return world.storedAgain
      },
    },
    status: () => ({
      leader: leadership.isReady ? 'n0' : 'n1',
      members: { voters, outgoing: [], learners: [] },
      progress: {
        n1: { ...follower, match: world.held, lagEntries: 40 - world.held },
        ...(voters.includes('n2') && { n2: { ...follower, match: 40, lagEntries: 0 } }),
      },
    }),
    startMoved: () => undefined,
    clock,
    logger: log,
    fatal: (error) => fatals.push(error),
    options: () => ({ ...DEFAULT_RETENTION_OPTIONS, deleteHours: [], maxSegments }),
  })
  const pass = async (periodMs = PERIOD_MS): Promise<void> => {
    clock.advance(periodMs)
    for (let i = 0; i < 100; i++) await Promise.resolve()
  }
  return { clock, world, leadership, segments, grow, table, disks, proposed, fatals, log, service, pass }
}

/** Applies the last proposed log start, as a node would. */
export function drop({ segments, table, proposed, world }: ReturnType<typeof begin>): void {
  const [offset] = proposed.splice(0).at(-1)?.args ?? []
  if (typeof offset !== 'number') return
  table.offset = offset
  world.store = offset
  world.log = offset
  while ((segments[0]?.endOffset ?? Infinity) <= offset) segments.shift()
}

/** Like `setup`, with a log that consists entirely of pending timer messages. */
export function waiting(): ReturnType<typeof begin> {
  const begun = begin({ held: Infinity })
  let kept = 0
  begun.world.keep = (offset) => {
    const count = Math.max(0, offset - kept) / 100
    kept = Math.max(kept, offset)
    begun.grow(count)
    begun.world.storedAgain += count * 100
    return Infinity
  }
  return begun
}
