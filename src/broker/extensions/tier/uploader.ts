/**
 * Uploads the messages of tiered topics from the sealed, committed segments of the log. Topics with about the same
 * retention period share packs, so the number of objects depends on the bytes and on the periods in use, and not on the
 * number of topics or queues.
 */
import { BufferLoan } from '../../../lib/buffer-pool.ts'
import { frameOffset, frameRecordCount, frameRecordsStart } from '../../../message/entry-frame.ts'
import { isLost } from '../../../message/lost-entry.ts'
import { recordOffset, recordQueueId, recordSize, recordSysFlag, recordTopic } from '../../../message/record.ts'
import { takesQueueOffset } from '../../../message/sys-flag.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { type Change, seriesOf } from './manifest.ts'
import { CHILDREN_MAX, type ObjectRef } from './objects.ts'
import type { PackBuilder } from './pack-builder.ts'
import type { TierBase } from './remote.ts'
import type { Session } from './session.ts'
import { messagesInRecord, plainRecordSize } from '../../../message/batch-record.ts'

export interface UploaderDeps extends TierBase {
  /** How long the messages of a topic are kept. */
  readonly periodMs: (topic: string) => number
}

/** A step commits after this much of the log, so that a failure or an election repeats little. */
export const stepBytes = ({ options }: UploaderDeps): number => CHILDREN_MAX * options.tierPackBytes
/** Periods within a factor of 2^(1/4), or 19%, share packs. */
const CLASSES_PER_DOUBLING = 4
/**
 * The maximum number of period classes, and so of open packs, in one step. An open pack takes memory however little it
 * holds, so with many more, each message would force a pack to be written. Further periods join the nearest class, and
 * are separated when their pack is rewritten.
 */
const CLASSES_MAX = 16

/**
 * The end of the last sealed segment that is applied. Only what lies before it can be deleted, and needs to be
 * uploaded.
 */
export function sealedOffset({ state, store }: Foundation): number {
  const sealed = state.log.segments().slice(0, -1)
  return sealed.findLast(({ endOffset }) => endOffset <= store.endOffset)?.endOffset ?? state.log.start.offset
}

/**
 * Where the next step begins, if one is due. The topic that was tiered first has priority, so that newly tiered topics,
 * whose upload begins further back, cannot hold up the others.
 */
export function nextUpload(deps: UploaderDeps): number | undefined {
  const sealed = sealedOffset(deps)
  let first: { readonly id: number; readonly uploadedOffset: number } | undefined
  for (const [, { id, uploadedOffset = Infinity }] of deps.tieredTopics.all()) {
    if (uploadedOffset < sealed && id < (first?.id ?? Infinity)) first = { id, uploadedOffset }
  }
  return first?.uploadedOffset
}

/** Uploads and commits the next part of the log, for the topics that have got that far. */
export async function uploadStep(deps: UploaderDeps, session: Session): Promise<void> {
  const from = nextUpload(deps)
  if (from === undefined) return
  const start = Math.max(from, deps.state.log.start.offset)
  const { to, packs, sizes } = await writePacks(deps, session, {
    start,
    end: Math.min(sealedOffset(deps), start + stepBytes(deps)),
    includes: (uploadedOffset, offset) => uploadedOffset >= from && offset >= uploadedOffset,
  })
  await session.commit({ upload: { from, to, packs }, sizes })
}

/** Records in the frames that overlap `[start, end)`. */
interface Selection {
  readonly start: number
  readonly end: number
  /** Decides for a record, given how far its topic is uploaded. */
  readonly includes: (uploadedOffset: number, offset: number) => boolean
}

/**
 * Writes the selected records of the tiered topics, without committing them. `to` is the end of the last frame that was
 * read.
 */
export async function writePacks(
  deps: UploaderDeps,
  session: Session,
  { start, end, includes }: Selection,
): Promise<{ to: number; packs: ObjectRef[]; sizes: NonNullable<Change['sizes']> }> {
  const { tieredTopics, state, store } = deps
  const builders = new Map<number, PackBuilder>()
  const periodClasses = new Map<string, number>()
  const usedClasses: number[] = []
  const packs: ObjectRef[] = []
  const sizes = new Map<number, [topic: string, id: number, messages: number, bytes: number]>()
  let cost = 0

  async function writeLargest(): Promise<void> {
    const [periodClass, builder] = [...builders].reduce((a, b) => (b[1].cost > a[1].cost ? b : a))
    builders.delete(periodClass)
    cost -= builder.cost
    packs.push(await session.writePack(builder))
  }

  function classOf(topic: string): number {
    const wanted = Math.round(CLASSES_PER_DOUBLING * Math.log2(deps.periodMs(topic)))
    if (usedClasses.length < CLASSES_MAX && !usedClasses.includes(wanted)) usedClasses.push(wanted)
    if (usedClasses.includes(wanted)) return wanted
    return usedClasses.reduce((a, b) => (Math.abs(b - wanted) < Math.abs(a - wanted) ? b : a))
  }

  /** A topic keeps its class for the whole step, so that its packs are in the order of its messages. */
  function builderOf(topic: string): PackBuilder {
    const periodClass = periodClasses.get(topic) ?? classOf(topic)
    const builder = builders.get(periodClass) ?? session.newPack()
    periodClasses.set(topic, periodClass)
    builders.set(periodClass, builder)
    return builder
  }

  async function addRecords(frame: Buffer): Promise<void> {
    for (let at = frameRecordsStart(frame, 0); at < frame.length; at += recordSize(frame, at)) {
      const turn = session.spend(1 + (plainRecordSize(frame, at) >>> 10))
      if (turn !== undefined) await turn
      while (cost > 0 && cost + recordSize(frame, at) > deps.options.tierPackBytes) await writeLargest()
      const topic = recordTopic(frame, at)
      const queueId = recordQueueId(frame, at)
      const offset = recordOffset(frame, at)
      const row = tieredTopics.get(topic)
      if (row?.uploadedOffset === undefined || !includes(row.uploadedOffset, offset)) continue
      if (!takesQueueOffset(recordSysFlag(frame, at)) || !store.isQueued(topic, queueId, offset)) continue
      const builder = builderOf(topic)
      cost -= builder.cost
      builder.add(seriesOf(row, queueId), frame, at)
      cost += builder.cost
      const size = sizes.get(row.id) ?? [topic, row.id, row.messages, row.bytes]
      size[2] += messagesInRecord(frame, at)
      size[3] += recordSize(frame, at)
      sizes.set(row.id, size)
    }
  }

  let offset = start
  while (offset < end) {
    session.check()
    const loan = new BufferLoan()
    const frame = state.log.frameInMemory(offset, loan) ?? (await readFrame(deps, offset, loan))
    if (typeof frame === 'number') {
      offset = frame
      continue
    }
    if (frameRecordCount(frame, 0) > 0 && !isLost(frame)) await addRecords(frame)
    else await session.spend(1)
    offset = frameOffset(frame, 0) + frame.length
    loan.end()
  }
  while (builders.size > 0) await writeLargest()
  return { to: offset, packs, sizes: [...sizes.values()] }
}

/** The frame at `offset`, or the end of the corrupt range there if no replica can repair it. */
async function readFrame(deps: UploaderDeps, offset: number, loan: BufferLoan): Promise<Buffer | number> {
  const { log } = deps.state
  try {
    const frame = await log.frameAt(offset, loan)
    if (frame !== undefined) return frame
  } catch (error) {
    const range = log.corruptRanges().find((corrupt) => corrupt.offset <= offset && offset < corrupt.end)
    if (range === undefined || !deps.corruptMessages.isUnrecoverable(error)) throw error
    return range.end
  }
  throw brokerError('BROKER_BUSY', `offset ${offset} of the log was deleted during the upload`)
}
