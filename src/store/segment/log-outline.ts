/** In-memory metadata of the log: its bounds, term runs and memberships. `segment-list.ts` maps entries to files. */
import { assert } from '../../lib/assert.ts'
import type { LogPosition } from '../common/log-position.ts'

export interface EntryId {
  readonly index: number
  readonly term: number
}

/** The entries `first..last` (inclusive) of one term. */
export interface TermRun {
  readonly term: number
  readonly first: number
  readonly last: number
}

/** A membership entry: its bytes are opaque to the store. */
export interface MembershipBytes {
  readonly index: number
  readonly bytes: Buffer
}

export interface OutlineState {
  readonly start: LogPosition
  readonly end: LogPosition
  readonly runs: readonly TermRun[]
  readonly memberships: readonly MembershipBytes[]
}

export class LogOutline {
  #start: LogPosition
  #end: LogPosition
  #runs: TermRun[]
  #memberships: MembershipBytes[]

  constructor(state: OutlineState) {
    this.#start = state.start
    this.#end = state.end
    this.#runs = [...state.runs]
    this.#memberships = [...state.memberships]
  }

  get start(): LogPosition {
    return this.#start
  }

  get end(): LogPosition {
    return this.#end
  }

  /** Contiguous from `start.index + 1` to `end.index`. */
  get runs(): readonly TermRun[] {
    return this.#runs
  }

  /** In index order. The first may be the one in effect at the log start. */
  get memberships(): readonly MembershipBytes[] {
    return this.#memberships
  }

  /** Restarts as an empty log at `start`. */
  reset(start: LogPosition, membership: MembershipBytes | undefined): void {
    this.#start = start
    this.#end = start
    this.#runs = []
    this.#memberships = membership === undefined ? [] : [membership]
  }

  /** The term of a retained entry or of the entry at the log start; otherwise undefined. */
  termAt(index: number): number | undefined {
    if (index === this.#start.index) return this.#start.term
    for (let i = this.#runs.length - 1; i >= 0; i--) {
      const run = this.#runs[i]
      if (run !== undefined && index >= run.first) return index <= run.last ? run.term : undefined
    }
    return undefined
  }

  /** Adds the next entry, which ends at `end`. */
  add(end: LogPosition, membership: Buffer | undefined): void {
    assert(end.index === this.#end.index + 1, 'entry % follows %', end.index, this.#end.index)
    assert(end.offset > this.#end.offset, 'the end offset must increase')
    this.#extend(end.index, end.index, end.term)
    if (membership !== undefined) this.#memberships.push({ index: end.index, bytes: membership })
    this.#end = end
  }

  /** Adds a range of entries described by a segment index or the sync mark. */
  addRuns(end: LogPosition, runs: readonly TermRun[], memberships: readonly MembershipBytes[]): void {
    let next = this.#end.index + 1
    for (const run of runs) {
      assert(run.first === next, 'runs must be contiguous')
      this.#extend(run.first, run.last, run.term)
      next = run.last + 1
    }
    assert(next === end.index + 1, 'runs must reach the end position')
    this.#memberships.push(...memberships)
    this.#end = end
  }

  truncateAfter(to: LogPosition): void {
    assert(to.index >= this.#start.index, 'cannot truncate below the log start')
    assert(to.index <= this.#end.index, 'cannot truncate beyond the log end')
    while ((this.#runs.at(-1)?.first ?? 0) > to.index) this.#runs.pop()
    const last = this.#runs.at(-1)
    if (last !== undefined && last.last > to.index) this.#runs[this.#runs.length - 1] = { ...last, last: to.index }
    while ((this.#memberships.at(-1)?.index ?? 0) > to.index) this.#memberships.pop()
    this.#end = to
  }

  /** Drops the entries up to `start`, but keeps the membership in effect there. */
  dropBefore(start: LogPosition): void {
    assert(start.index >= this.#start.index, 'the log start must not decrease')
    assert(start.index <= this.#end.index, 'the log start must not pass the log end')
    const runs: TermRun[] = []
    for (const run of this.#runs) {
      if (run.last > start.index) runs.push({ ...run, first: Math.max(run.first, start.index + 1) })
    }
    this.#runs = runs
    const inEffect = this.#memberships.findLastIndex((membership) => membership.index <= start.index)
    if (inEffect > 0) this.#memberships = this.#memberships.slice(inEffect)
    this.#start = start
  }

  /** The membership in effect at `index`. */
  membershipAt(index: number): MembershipBytes | undefined {
    return this.#memberships.findLast((membership) => membership.index <= index)
  }

  /** The runs clipped to `first..last`. */
  runsBetween(first: number, last: number): TermRun[] {
    const runs: TermRun[] = []
    for (const run of this.#runs) {
      if (run.last < first || run.first > last) continue
      runs.push({ term: run.term, first: Math.max(run.first, first), last: Math.min(run.last, last) })
    }
    return runs
  }

  #extend(first: number, last: number, term: number): void {
    const run = this.#runs.at(-1)
    assert(term >= (run?.term ?? this.#start.term), 'term % must not decrease', term)
    if (run?.term === term) this.#runs[this.#runs.length - 1] = { ...run, last }
    else this.#runs.push({ term, first, last })
  }
}
