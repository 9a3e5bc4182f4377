/** Recovery decisions as tables. A test checks that every combination of facts matches exactly one row. */
import { present } from '../../lib/assert.ts'

export type Facts = Readonly<Record<string, string>>
/** The allowed values per fact. An omitted fact matches any value. */
export interface Case<Action extends string> {
  readonly when: Readonly<Record<string, readonly string[]>>
  readonly do: Action
}

export function matches(row: Case<string>, facts: Facts): boolean {
  return Object.entries(row.when).every(([fact, allowed]) => allowed.includes(facts[fact] ?? ''))
}

/** The action of the matching row. The tables are exhaustive, so no match is a bug. */
export function decide<Action extends string>(table: readonly Case<Action>[], facts: Facts): Action {
  return present(
    table.find((row) => matches(row, facts)),
    `recovery case for ${JSON.stringify(facts)}`,
  ).do
}

/** Facts about the data directory. */
export const DIRECTORY_FACTS = {
  /** `new` until the identity file is written. */
  directory: ['new', 'initialized'],
  start: ['none', 'valid', 'replacing'],
  mark: ['none', 'valid'],
  /** `complete`: contiguous from the log start to the segment that holds the sync mark. */
  segments: ['none', 'complete', 'gap'],
} as const

export type DirectoryAction = 'create' | 'open' | 'finishSnapshot' | 'rejectFileMissing' | 'rejectSegmentMissing'

export const DIRECTORY_CASES: readonly Case<DirectoryAction>[] = [
  // Nothing was acknowledged from a directory without an identity, so an interrupted initialization starts over.
  { when: { directory: ['new'] }, do: 'create' },
  { when: { directory: ['initialized'], start: ['none'] }, do: 'rejectFileMissing' },
  // Once a snapshot installation is recorded, the old log is invalid whatever state its files are in.
  { when: { directory: ['initialized'], start: ['replacing'] }, do: 'finishSnapshot' },
  { when: { directory: ['initialized'], start: ['valid'], mark: ['none'] }, do: 'rejectFileMissing' },
  {
    when: { directory: ['initialized'], start: ['valid'], mark: ['valid'], segments: ['none', 'gap'] },
    do: 'rejectSegmentMissing',
  },
  { when: { directory: ['initialized'], start: ['valid'], mark: ['valid'], segments: ['complete'] }, do: 'open' },
]

/** Facts about one segment. */
export const SEGMENT_FACTS = {
  /** `inner`: another segment follows, which proves that this one was fsynced. */
  position: ['inner', 'last'],
  /**
   * Compared with the next segment's start, or with the sync mark for the last one. `longer` follows an unclean
   * shutdown.
   */
  length: ['shorter', 'right', 'longer'],
  /** How much of the durable part the index file covers; `none` also if it does not match the segment. */
  index: ['none', 'part', 'all'],
} as const

export type SegmentAction = 'trustIndex' | 'scanAfterIndex' | 'scan' | 'rejectLength'

export const SEGMENT_CASES: readonly Case<SegmentAction>[] = [
  { when: { length: ['shorter'] }, do: 'rejectLength' },
  { when: { position: ['inner'], length: ['longer'] }, do: 'rejectLength' },
  { when: { position: ['inner'], length: ['right'], index: ['all'] }, do: 'trustIndex' },
  { when: { position: ['inner'], length: ['right'], index: ['part'] }, do: 'scanAfterIndex' },
  { when: { position: ['inner'], length: ['right'], index: ['none'] }, do: 'scan' },
  { when: { position: ['last'], length: ['right'], index: ['all'] }, do: 'trustIndex' },
  { when: { position: ['last'], length: ['longer'], index: ['all'] }, do: 'scanAfterIndex' },
  { when: { position: ['last'], length: ['right', 'longer'], index: ['part'] }, do: 'scanAfterIndex' },
  { when: { position: ['last'], length: ['right', 'longer'], index: ['none'] }, do: 'scan' },
]

/** Facts about one scanned frame. */
export const FRAME_FACTS = {
  /** `durable`: below the sync mark or in an inner segment. */
  zone: ['durable', 'open'],
  frame: ['valid', 'invalid'],
} as const

export type FrameAction = 'keep' | 'corrupt' | 'end'

export const FRAME_CASES: readonly Case<FrameAction>[] = [
  { when: { frame: ['valid'] }, do: 'keep' },
  // The entry may have been acknowledged, so truncating it could let a leader be elected without it. A peer repairs it.
  { when: { zone: ['durable'], frame: ['invalid'] }, do: 'corrupt' },
  // A torn tail that was never reported as stable.
  { when: { zone: ['open'], frame: ['invalid'] }, do: 'end' },
]
