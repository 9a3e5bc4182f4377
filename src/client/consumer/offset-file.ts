/**
 * The contents of a broadcast group's offset file, which all members in one directory share. Performs no I/O.
 *
 *     { "version": 1, "offsets": { "topic@broker@queueId": 42 }, "storedMs": { … }, "members": [{ "id": …, "offsets": … }] }
 *
 * Members have no identity that outlasts a process, so one that starts cannot know which of the stopped ones it is. It
 * continues where the slowest of them stopped. The outer `offsets` are the lowest of all; a file without `members` has
 * only those.
 */
import {
  arrayOf,
  type Guarded,
  isBoolean,
  isCount,
  isNumber,
  isString,
  literal,
  maybe,
  recordOf,
  shape,
} from '../../lib/guards.ts'
import { tryParseJson } from '../../lib/json.ts'

/** By queue key. */
const Counts = recordOf(isCount)
const positionFields = { offsets: Counts, storedMs: maybe(Counts) }
const Positions = shape(positionFields)
export type Positions = Guarded<typeof Positions>

const Owner = shape({ host: isString, pid: isNumber, startedMs: isNumber })
/** A process. `startedMs` tells it from an earlier one with the same PID, as in a restarted container. */
export type Owner = Guarded<typeof Owner>

const Member = shape({
  ...positionFields,
  id: isString,
  /** Absent once the member has closed. */
  owner: maybe(Owner),
  savedMs: isNumber,
  /** Where it took over. The member that had stopped there may yet return. */
  inherited: maybe(shape({ ...positionFields, atMs: isNumber, isShared: isBoolean })),
})
export type Member = Guarded<typeof Member>

const OffsetFile = shape({ ...positionFields, version: literal(1), members: maybe(arrayOf(Member)) })
export type OffsetFile = Guarded<typeof OffsetFile>

export interface Claim {
  /** The members in the file from now on, without the new one. */
  readonly others: readonly Member[]
  readonly start: Positions
  readonly inherited: Member['inherited']
  /** In a queue that `start` lacks, the member must not start after these, because it may be replacing another. */
  readonly latest: Positions
  /** Whether stopped members were at different positions, so that messages may be repeated. */
  readonly isAmbiguous: boolean
}

/** A stopped member is forgotten once another has run for this long without it. */
export const ABANDONED_MS = 7 * 24 * 3_600_000

/** Undefined if the text is not an offset file. */
export function parseOffsetFile(text: string): OffsetFile | undefined {
  const value = tryParseJson(text)
  return OffsetFile(value) ? value : undefined
}

export const offsetFileOf = (members: readonly Member[]): OffsetFile => ({ version: 1, ...lowest(members), members })

/** Decides where a starting member continues. */
export function claim(file: OffsetFile | undefined, nowMs: number, isRunning: (member: Member) => boolean): Claim {
  const none = { others: [], start: lowest([]), inherited: undefined, latest: lowest([]), isAmbiguous: false }
  if (file === undefined) return none
  const { members } = file
  if (members === undefined) {
    // Any number of members may have shared these offsets.
    const start = lowest([file])
    return { ...none, start, inherited: { ...start, atMs: nowMs, isShared: true } }
  }
  const running = members.filter(isRunning)
  const newestMs = Math.min(nowMs, Math.max(...members.map(({ savedMs }) => savedMs)))
  const stopped = members
    .filter((member) => !running.includes(member) && newestMs - member.savedMs < ABANDONED_MS)
    .sort((a, b) => b.savedMs - a.savedMs)
  const inheritances = running.flatMap(({ inherited }) =>
    inherited && nowMs - inherited.atMs < ABANDONED_MS ? inherited : [],
  )
  const latest = lowest([...running, ...inheritances])
  const [newest, ...rest] = stopped
  if (newest === undefined) {
    return { ...none, others: running, start: lowest(inheritances.filter(({ isShared }) => isShared)), latest }
  }
  const start = lowest(stopped)
  // The others move back too: this may be the member that was ahead, and the next to start the one that was behind.
  const waiting = rest.map(({ id, savedMs }) => ({ id, savedMs, ...start }))
  const shared = stopped.find(
    ({ inherited }) => inherited?.isShared && nowMs - inherited.atMs < ABANDONED_MS,
  )?.inherited
  return {
    others: [...running, ...waiting],
    start,
    inherited: shared ?? { ...start, atMs: nowMs, isShared: false },
    latest,
    isAmbiguous: stopped.some(({ offsets }) => Object.entries(offsets).some(([key, at]) => at !== start.offsets[key])),
  }
}

export const topicOfKey = (key: string): string => key.slice(0, key.indexOf('@'))

/** A member that has consumed a topic, but not one of its queues, is at the start of that queue. */
function lowest(all: readonly Positions[]): Positions {
  const offsets = new Map<string, number>()
  const storedMs = new Map<string, number>()
  for (const positions of all) {
    for (const [key, value] of Object.entries(positions.offsets)) lower(offsets, key, value)
    for (const [key, value] of Object.entries(positions.storedMs ?? {})) lower(storedMs, key, value)
  }
  for (const positions of all) {
    const topics = new Set(Object.keys(positions.offsets).map(topicOfKey))
    for (const key of offsets.keys()) {
      if (topics.has(topicOfKey(key)) && !Object.hasOwn(positions.offsets, key)) offsets.set(key, 0)
    }
  }
  return { offsets: Object.fromEntries(offsets), storedMs: Object.fromEntries(storedMs) }
}

function lower(into: Map<string, number>, key: string, value: number): void {
  into.set(key, Math.min(value, into.get(key) ?? value))
}
