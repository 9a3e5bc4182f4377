/**
 * The replicated table of possible message losses, so that every node reports the same history. An election opens a row
 * with an upper bound and an interval if the previous leader made early acknowledgements, or if possibly incomplete
 * logs decided the vote. When the previous leader rejoins and its log is reconciled, the row records exactly what it
 * quarantined (`lost-messages.ts`).
 */
import { assert } from '../../../lib/assert.ts'
import { command, commandHandlers, defineCommands, isAnyNumber } from '../common/commands.ts'
import { isBoolean, isCount, isString, maybe } from '../../../lib/guards.ts'
import type { Command, ReplicatedTable } from '../common/ports.ts'

const TABLE = 'losses'
/** Key of the row for the term with early acknowledgements. It sorts after the loss rows. */
const EARLY_KEY = 'early'
/** Key of the row for the last declaration. */
const DECLARED_KEY = 'declared'
/** Only the newest rows are kept. */
export const LOSS_ROWS_MAX = 32
/** Only a row's newest reports are kept, but its totals include the older ones. */
const REPORTS_MAX = 32
const NO_ROW = { maxBytes: 0, isUnclean: false, found: undefined }
const NO_EARLY: EarlyAckBound = { term: 0, maxBytes: 0 }
const NO_DECLARATION: LastDeclaration = { term: 0, leaseMs: 0 }
const NOTHING_REPORTED = { messages: 0, bytes: 0, reports: [] }

/** When the lost messages were acknowledged, on the group's clock. Both ends are undefined if that is unknown. */
export interface LossInterval {
  readonly acknowledgedFromMs?: number | undefined
  readonly acknowledgedUntilMs?: number | undefined
}

export interface Loss extends LossInterval {
  /** The term of the election. */
  readonly term: number
  /** Infinity after `raftmq recover --force-single-node`, because the surviving node's gap is unknown. */
  readonly maxBytes: number
  /** Possibly incomplete logs decided the election. Anything lost is in no log and cannot be recovered. */
  readonly isUnclean: boolean
  /** Undefined until the former leader has reported. */
  readonly found: ReportedLoss | undefined
  /** The former leader's term, or 0 if no leader had acknowledged early. Undefined in a row of `open`. */
  readonly earlyTerm?: number | undefined
}

/** The last term whose leader has declared what all earlier terms may have lost. Term 0 means that there is none. */
interface LastDeclaration {
  readonly term: number
  /** For how long after the election of a successor that leader may still acknowledge early (`EarlyLease`). */
  readonly leaseMs: number
}

/** `maxBytes` is 0 if nothing can have been lost. */
export type Declaration = Pick<Loss, 'maxBytes' | 'isUnclean'> & LossInterval & LastDeclaration

/** The maximum bytes that a term's leader may have acknowledged but not committed. */
export type EarlyAckBound = Pick<Loss, 'term' | 'maxBytes'>

interface Count {
  /** Quarantined messages, and the total size of their bodies. */
  readonly messages: number
  readonly bytes: number
  /** Upper bound on log bytes that could not be quarantined because of corruption or power loss. Absent if 0. */
  readonly corruptBytes?: number
}

/** Totals and individual reports. There are several reports if several terms preceded the election. */
interface ReportedLoss extends Count {
  /** In commit order, at most one per node and term. */
  readonly reports: readonly Report[]
}

interface Report extends Count {
  readonly node: string
  /** The term in which the node was the leader. */
  readonly term: number
}

export const lossCommands = defineCommands(TABLE, {
  /** The term's leader may acknowledge up to `maxBytes` before the commit. */
  early: command({ term: isAnyNumber, maxBytes: isAnyNumber }),
  /** Only in logs from before level 4: the term's election may have lost up to `maxBytes`. */
  open: command({ term: isAnyNumber, maxBytes: isAnyNumber, isUnclean: isBoolean }),
  /** What an election may have lost. Also written if nothing, so the next leader knows how far to look back. */
  declare: command({
    term: isCount,
    maxBytes: isAnyNumber,
    isUnclean: isBoolean,
    leaseMs: isCount,
    fromMs: maybe(isAnyNumber),
    untilMs: maybe(isAnyNumber),
  }).from(
    ({ term, maxBytes, isUnclean, leaseMs, acknowledgedFromMs: fromMs, acknowledgedUntilMs: untilMs }: Declaration) => {
      const interval = fromMs === undefined || untilMs === undefined ? {} : { fromMs, untilMs }
      return { term, maxBytes, isUnclean, leaseMs, ...interval }
    },
  ),
  /** A former leader reports its actual loss. */
  seen: command({
    term: isAnyNumber,
    node: isString,
    messages: isAnyNumber,
    bytes: isAnyNumber,
    corruptBytes: maybe(isAnyNumber),
  }).from((term: number, { corruptBytes = 0, ...report }: Omit<Report, 'term'>) => ({
    ...report,
    term,
    corruptBytes: corruptBytes > 0 ? corruptBytes : undefined,
  })),
})

export class Losses implements ReplicatedTable {
  readonly name = TABLE
  readonly budget = { exempt: 'only leaders report losses, at most one for each term' }
  #rows: Loss[] = []
  #early = NO_EARLY
  #declared = NO_DECLARATION
  #isChanged = false
  #dropped: number[] = []

  /**
   * The term whose leader may have acknowledged messages early, as long as its loss has been neither reported nor
   * declared. Term 0 means that there is none.
   */
  get early(): EarlyAckBound {
    return this.#early
  }

  get declared(): LastDeclaration {
    return this.#declared
  }

  /** Oldest first. A row that changes is replaced by a new object. */
  get all(): readonly Loss[] {
    return this.#rows
  }

  /** The term of the last election that may have lost messages, or 0 if none is known. */
  get lastTerm(): number {
    return this.#rows.findLast(({ isUnclean, found }) => isUnclean || found === undefined || isLoss(found))?.term ?? 0
  }

  readonly apply = commandHandlers(lossCommands, {
    early: ({ term, maxBytes }) => this.#setEarly({ term, maxBytes }),
    open: ({ term, maxBytes, isUnclean }) => this.#open({ term, maxBytes, isUnclean }),
    declare: ({ term, maxBytes, isUnclean, leaseMs, fromMs: acknowledgedFromMs, untilMs: acknowledgedUntilMs }) => {
      if (term <= this.#declared.term) return
      const interval = { acknowledgedFromMs, acknowledgedUntilMs }
      // The interval covers all terms since the last declaration, and so the rows that their leaders' reports created.
      for (const row of this.#rows) {
        if (row.term > this.#declared.term && isUndeclared(row)) this.#put({ ...row, ...interval })
      }
      if (maxBytes > 0) this.#open({ term, maxBytes, isUnclean, ...interval, earlyTerm: this.#early.term })
      this.#declared = { term, leaseMs }
      this.#isChanged = true
    },
    seen: ({ term, node, messages, bytes, corruptBytes = 0 }) => {
      this.account(term)
      this.#addReport({ node, term, messages, bytes, ...unrecoverableOf(corruptBytes) })
    },
  })

  /** Marks the early acknowledgements of `term` as accounted for: they are committed, or their loss was reported. */
  account(term: number): void {
    if (term === this.#early.term) this.#setEarly(NO_EARLY)
  }

  takeChanges(): ReadonlyMap<string, unknown> {
    const changes = new Map<string, unknown>(this.#isChanged ? this.rows() : [])
    if (this.#isChanged && this.#early.term === 0) changes.set(EARLY_KEY, undefined)
    for (const term of this.#dropped) changes.set(keyOf(term), undefined)
    this.#isChanged = false
    this.#dropped = []
    return changes
  }

  *rows(): Generator<readonly [key: string, value: unknown]> {
    for (const row of this.#rows) yield [keyOf(row.term), encode(row)]
    if (this.#declared.term > 0) yield [DECLARED_KEY, [this.#declared.term, this.#declared.leaseMs]]
    const { term, maxBytes } = this.#early
    if (term > 0) yield [EARLY_KEY, [term, maxBytes]]
  }

  load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    const all = new Map(rows)
    const losses = [...all].filter(([key]) => key !== EARLY_KEY && key !== DECLARED_KEY)
    this.#rows = losses.map(([, value]) => decode(value)).sort((a, b) => a.term - b.term)
    const [earlyTerm, maxBytes] = decodePair(all.get(EARLY_KEY))
    this.#early = { term: earlyTerm, maxBytes }
    const [declaredTerm, leaseMs] = decodePair(all.get(DECLARED_KEY))
    this.#declared = { term: declaredTerm, leaseMs }
    this.#isChanged = false
    this.#dropped = []
  }

  #setEarly(early: EarlyAckBound): void {
    this.#isChanged ||= this.#early.term !== early.term
    this.#early = early
  }

  #open(declared: Omit<Loss, 'found'>): void {
    const { term, maxBytes, isUnclean } = declared
    if (term > this.#early.term) this.#setEarly(NO_EARLY)
    const row = this.#rows.find((candidate) => candidate.term === term)
    if (row !== undefined && !isUndeclared(row)) return
    // The former leader's report may be applied before the new leader's declaration. Keep the report, so that the row
    // is the same in either order.
    const reportedBytes = lostBytes(row?.found)
    const bound = isUnclean ? maxBytes + reportedBytes : Math.max(maxBytes, reportedBytes)
    this.#put({ ...declared, maxBytes: bound, found: row?.found })
  }

  #addReport(report: Report): void {
    const next = this.#rows.find((row) => row.term > report.term)
    const reported = next?.found
    // A duplicate, retried because the response was lost.
    if (reported?.reports.some(({ node, term }) => node === report.node && term === report.term) === true) return
    const isLost = isLoss(report)
    // That the leader of another term lost nothing does not show that the former leader lost nothing.
    if (!isLost && (next?.earlyTerm ?? report.term) !== report.term) return
    // A report of a real loss replaces an empty one, because a node that lost nothing may have reported first.
    const replacesReport = reported === undefined || (!isLoss(reported) && isLost)
    if (next !== undefined && !next.isUnclean && replacesReport) {
      return this.#put({ ...next, found: sum(NOTHING_REPORTED, report) })
    }
    if (!isLost) return
    // Either the node was re-elected immediately and opened no row, or this loss adds to others (incomplete logs, or
    // several terms).
    const row = next ?? { term: report.term + 1, ...NO_ROW }
    this.#put({ ...row, maxBytes: row.maxBytes + lostBytes(report), found: sum(reported ?? NOTHING_REPORTED, report) })
  }

  #put(row: Loss): void {
    this.#rows = [...this.#rows.filter(({ term }) => term !== row.term), row].sort((a, b) => a.term - b.term)
    for (const { term } of this.#rows.slice(0, -LOSS_ROWS_MAX)) this.#dropped.push(term)
    this.#rows = this.#rows.slice(-LOSS_ROWS_MAX)
    this.#isChanged = true
  }
}

/** Whether `command` announces early acknowledgements or reports their loss. */
export function isEarlyAckCommand(command: Command | undefined): boolean {
  return lossCommands.early.is(command) || lossCommands.seen.is(command)
}

/**
 * Whether a former leader's report created the row, and no declaration has been applied to it yet. The `maxBytes` of
 * such a row equals the reported bytes.
 */
function isUndeclared({ maxBytes, isUnclean, found }: Loss): boolean {
  return !isUnclean && found !== undefined && maxBytes === lostBytes(found)
}

function isLoss({ messages, corruptBytes = 0 }: Count): boolean {
  return messages > 0 || corruptBytes > 0
}

function lostBytes({ bytes, corruptBytes = 0 }: Pick<Count, 'bytes' | 'corruptBytes'> = { bytes: 0 }): number {
  return bytes + corruptBytes
}

function unrecoverableOf(corruptBytes: number): Pick<Count, 'corruptBytes'> {
  return corruptBytes > 0 ? { corruptBytes } : {}
}

function sum(found: ReportedLoss, report: Report): ReportedLoss {
  return {
    messages: found.messages + report.messages,
    bytes: found.bytes + report.bytes,
    ...unrecoverableOf((found.corruptBytes ?? 0) + (report.corruptBytes ?? 0)),
    reports: [...found.reports, report].slice(-REPORTS_MAX),
  }
}

/** Zero-padded, so that keys sort by term. */
function keyOf(term: number): string {
  return String(term).padStart(16, '0')
}

/** Decodes the row of a term and one number. Both are 0 if the row is absent. */
function decodePair(value: unknown = [0, 0]): readonly [term: number, amount: number] {
  assert(Array.isArray(value), 'row must be an array')
  const fields: readonly unknown[] = value
  const [term, amount] = fields
  assert(typeof term === 'number' && typeof amount === 'number', 'row fields have the wrong types')
  return [term, amount]
}

function encode({ term, maxBytes, isUnclean, found, ...rest }: Loss): unknown {
  const fields = [term, maxBytes, isUnclean, found === undefined ? null : encodeFound(found)]
  // Only `declare` sets these fields, so that replaying `open` gives the same rows in every release.
  const added = [rest.acknowledgedFromMs, rest.acknowledgedUntilMs, rest.earlyTerm].map((field) => field ?? null)
  return added.every((field) => field === null) ? fields : [...fields, ...added]
}

function decode(value: unknown): Loss {
  assert(Array.isArray(value), 'loss row must be an array')
  const fields: readonly unknown[] = value
  const [term, maxBytes, isUnclean, found, ...added] = fields
  assert(
    typeof term === 'number' && typeof maxBytes === 'number' && typeof isUnclean === 'boolean',
    'loss row fields have the wrong types',
  )
  const [acknowledgedFromMs, acknowledgedUntilMs, earlyTerm] = added.map((field) => {
    assert(field === null || typeof field === 'number', 'loss row fields have the wrong types')
    return field ?? undefined
  })
  const reported = found === null ? undefined : decodeFound(found)
  return { term, maxBytes, isUnclean, acknowledgedFromMs, acknowledgedUntilMs, earlyTerm, found: reported }
}

function encodeFound({ messages, bytes, reports, corruptBytes = 0 }: ReportedLoss): unknown {
  const rows = reports.map((report) => {
    return [report.node, report.term, report.messages, report.bytes, report.corruptBytes ?? 0]
  })
  return [messages, bytes, rows, corruptBytes]
}

function decodeFound(value: unknown): ReportedLoss {
  assert(Array.isArray(value), 'loss totals must be an array')
  const fields: readonly unknown[] = value
  const [messages, bytes, reports, corruptBytes] = fields
  assert(
    typeof messages === 'number' && typeof bytes === 'number' && Array.isArray(reports),
    'row fields have the wrong types',
  )
  assert(typeof corruptBytes === 'number', 'unrecoverable bytes must be a number')
  return { messages, bytes, ...unrecoverableOf(corruptBytes), reports: reports.map(decodeReport) }
}

function decodeReport(value: unknown): Report {
  assert(Array.isArray(value), 'loss report must be an array')
  const fields: readonly unknown[] = value
  const [node, term, messages, bytes, corruptBytes] = fields
  assert(
    typeof node === 'string' && typeof term === 'number' && typeof messages === 'number' && typeof bytes === 'number',
    'loss report fields have the wrong types',
  )
  assert(typeof corruptBytes === 'number', 'unrecoverable bytes must be a number')
  return { node, term, messages, bytes, ...unrecoverableOf(corruptBytes) }
}
