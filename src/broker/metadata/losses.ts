/**
 * What elections may have lost: a replicated table, so that everybody tells the same. An election after a leader that
 * acknowledged before the commit (or one that stood on logs in doubt) opens a row: 0 to a bound. When the leader before it
 * has come back and its log has been compared, the row says exactly what was set aside there (`lost-messages.ts`).
 *
 * | op | arguments | effect |
 * | --- | --- | --- |
 * | `early` | term, most bytes | from here on its leader acknowledges so much before the commit, by its own file |
 * | `open` | term, most bytes, whether logs were in doubt | the election of that term may have lost so much |
 * | `seen` | term of the old leader, its id, messages, bytes, bytes that had rotted or gone with the power | what it had acknowledged and lost is known |
 */
import { assert } from '../../lib/assert.ts'
import type { Command, ReplicatedTable } from '../common/ports.ts'

const TABLE = 'losses'
/** The key of the term in which messages were acknowledged before their commit; sorts behind those of the rows. */
const EARLY_KEY = 'early'
/** Rows kept, the newest. */
const ROWS_MAX = 32
/** Reports kept of a row, the newest; its sums count those before them, too. */
const REPORTS_MAX = 32
const NO_ROW = { maxBytes: 0, inDoubt: false, found: undefined }
const NO_EARLY: Early = { term: 0, maxBytes: 0 }
const NOTHING_FOUND = { messages: 0, bytes: 0, reports: [] }

export interface Loss {
  /** The election's. */
  readonly term: number
  /** Infinity: one node went on without all others, and nobody knows what it lacked (`raftmq recover --force-single-node`). */
  readonly maxBytes: number
  /** Logs in doubt elected: what is lost was in no log, and is never found. */
  readonly inDoubt: boolean
  /** Undefined until the old leader's log has been seen. */
  readonly found: Found | undefined
}

/** What the leader of a term acknowledges before the commit: how much of it is not committed, at most. */
export type Early = Pick<Loss, 'term' | 'maxBytes'>

interface Count {
  /** Set aside, of bodies. */
  readonly messages: number
  readonly bytes: number
  /** Of the log, at most: not set aside, as they had rotted or gone with the power of their node. Absent: none. */
  readonly rottenBytes?: number
}

/** The sums of what was told, and who told what: one report, or several where several terms were led before that election. */
interface Found extends Count {
  /** In the order in which they were told. A node tells of a term once. */
  readonly reports: readonly Report[]
}

interface Report extends Count {
  readonly node: string
  /** Which it had led. */
  readonly term: number
}

export class Losses implements ReplicatedTable {
  readonly name = TABLE
  #rows: Loss[] = []
  #early = NO_EARLY
  #isChanged = false
  #dropped: number[] = []

  /** Of the leader of which is neither told nor declared what it lost; term 0: nobody. */
  get early(): Early {
    return this.#early
  }

  /** Oldest first. */
  get all(): readonly Loss[] {
    return this.#rows
  }

  /** Of the last election that may have lost something; 0: none did, as far as anybody knows. */
  get lastTerm(): number {
    return this.#rows.findLast(({ inDoubt, found }) => inDoubt || found === undefined || isLoss(found))?.term ?? 0
  }

  apply(op: string, args: readonly unknown[]): undefined {
    const [term, second, third, bytes, rottenBytes = 0] = args
    assert(typeof term === 'number', 'a loss has a term')
    if (op === 'early') {
      assert(typeof second === 'number', 'what is acknowledged early has a bound')
      this.#setEarly({ term, maxBytes: second })
    } else if (op === 'open') {
      if (term > this.#early.term) this.#setEarly(NO_EARLY)
      assert(typeof second === 'number' && typeof third === 'boolean', 'a loss has a bound')
      this.#open({ term, maxBytes: second, inDoubt: third })
    } else {
      assert(op === 'seen', 'losses have no operation %', op)
      assert(typeof second === 'string' && typeof third === 'number' && typeof bytes === 'number', 'what was found')
      assert(typeof rottenBytes === 'number', 'what had rotted')
      this.account(term)
      this.#seen({ node: second, term, messages: third, bytes, ...rottenOf(rottenBytes) })
    }
    return undefined
  }

  /** What the leader of `term` acknowledged before the commit is committed by now, or what became of it was told. */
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
    for (const { term, maxBytes, inDoubt, found } of this.#rows) {
      yield [keyOf(term), [term, maxBytes, inDoubt, found === undefined ? null : encodeFound(found)]]
    }
    const { term, maxBytes } = this.#early
    if (term > 0) yield [EARLY_KEY, [term, maxBytes]]
  }

  load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    const all = [...rows]
    const losses = all.filter(([key]) => key !== EARLY_KEY)
    this.#rows = losses.map(([, value]) => decode(value)).sort((a, b) => a.term - b.term)
    this.#early = decodeEarly(all.find(([key]) => key === EARLY_KEY)?.[1])
    this.#isChanged = false
    this.#dropped = []
  }

  #setEarly(early: Early): void {
    this.#isChanged ||= this.#early.term !== early.term
    this.#early = early
  }

  #open({ term, maxBytes, inDoubt }: Omit<Loss, 'found'>): void {
    const row = this.#rows.find((one) => one.term === term)
    if (row !== undefined && !isUndeclared(row)) return
    // What was told before the election was declared stands in its row, as if it had come behind.
    const toldBytes = lostBytes(row?.found)
    const bound = inDoubt ? maxBytes + toldBytes : Math.max(maxBytes, toldBytes)
    this.#put({ term, maxBytes: bound, inDoubt, found: row?.found })
  }

  #seen(report: Report): void {
    const next = this.#rows.find((row) => row.term > report.term)
    const told = next?.found
    // Told again, as the answer was lost.
    if (told?.reports.some(({ node, term }) => node === report.node && term === report.term) === true) return
    // Who lost nothing may have told first.
    const isLost = isLoss(report)
    const isBetter = told === undefined || (!isLoss(told) && isLost)
    if (next !== undefined && !next.inDoubt && isBetter) {
      return this.#put({ ...next, found: sum(NOTHING_FOUND, report) })
    }
    if (!isLost) return
    // Its node led again at once and opened none; or others were lost beside these: logs in doubt, or several terms.
    const row = next ?? { term: report.term + 1, ...NO_ROW }
    this.#put({ ...row, maxBytes: row.maxBytes + lostBytes(report), found: sum(told ?? NOTHING_FOUND, report) })
  }

  #put(row: Loss): void {
    this.#rows = [...this.#rows.filter(({ term }) => term !== row.term), row].sort((a, b) => a.term - b.term)
    for (const { term } of this.#rows.slice(0, -ROWS_MAX)) this.#dropped.push(term)
    this.#rows = this.#rows.slice(-ROWS_MAX)
    this.#isChanged = true
  }
}

export const lossCommands = {
  early: ({ term, maxBytes }: Early): Command => ({ table: TABLE, op: 'early', args: [term, maxBytes] }),
  open: (row: Pick<Loss, 'term' | 'maxBytes' | 'inDoubt'>): Command => ({
    table: TABLE,
    op: 'open',
    args: [row.term, row.maxBytes, row.inDoubt],
  }),
  seen: (term: number, { node, messages, bytes, rottenBytes = 0 }: Omit<Report, 'term'>): Command => ({
    table: TABLE,
    op: 'seen',
    args: [term, node, messages, bytes, ...(rottenBytes > 0 ? [rottenBytes] : [])],
  }),
}

/** Whether `command` is a node's word on what it acknowledges before the commit, or had acknowledged and lost. */
export function isEarlyWord(command: Command | undefined): boolean {
  return command?.table === TABLE && (command.op === 'early' || command.op === 'seen')
}

/** Its row was opened by what was told, whose bytes are its bound. */
function isUndeclared({ maxBytes, inDoubt, found }: Loss): boolean {
  return !inDoubt && found !== undefined && maxBytes === lostBytes(found)
}

function isLoss({ messages, rottenBytes = 0 }: Count): boolean {
  return messages > 0 || rottenBytes > 0
}

function lostBytes({ bytes, rottenBytes = 0 }: Pick<Count, 'bytes' | 'rottenBytes'> = { bytes: 0 }): number {
  return bytes + rottenBytes
}

function rottenOf(rottenBytes: number): Pick<Count, 'rottenBytes'> {
  return rottenBytes > 0 ? { rottenBytes } : {}
}

function sum(found: Found, report: Report): Found {
  return {
    messages: found.messages + report.messages,
    bytes: found.bytes + report.bytes,
    ...rottenOf((found.rottenBytes ?? 0) + (report.rottenBytes ?? 0)),
    reports: [...found.reports, report].slice(-REPORTS_MAX),
  }
}

/** In the order of the terms. */
function keyOf(term: number): string {
  return String(term).padStart(16, '0')
}

function decodeEarly(value: unknown): Early {
  if (value === undefined) return NO_EARLY
  assert(Array.isArray(value), 'what is acknowledged early is an array')
  const fields: readonly unknown[] = value
  const [term, maxBytes] = fields
  assert(typeof term === 'number' && typeof maxBytes === 'number', 'and has its fields')
  return { term, maxBytes }
}

function decode(value: unknown): Loss {
  assert(Array.isArray(value), 'a loss is an array')
  const fields: readonly unknown[] = value
  const [term, maxBytes, inDoubt, found] = fields
  assert(
    typeof term === 'number' && typeof maxBytes === 'number' && typeof inDoubt === 'boolean',
    'a loss has its fields',
  )
  return { term, maxBytes, inDoubt, found: found === null ? undefined : decodeFound(found) }
}

function encodeFound({ messages, bytes, reports, rottenBytes = 0 }: Found): unknown {
  const rows = reports.map((report) => {
    return [report.node, report.term, report.messages, report.bytes, report.rottenBytes ?? 0]
  })
  return [messages, bytes, rows, rottenBytes]
}

function decodeFound(value: unknown): Found {
  assert(Array.isArray(value), 'what was found is an array')
  const fields: readonly unknown[] = value
  const [messages, bytes, reports, rottenBytes] = fields
  assert(typeof messages === 'number' && typeof bytes === 'number' && Array.isArray(reports), 'and has its fields')
  assert(typeof rottenBytes === 'number', 'and what had rotted')
  return { messages, bytes, ...rottenOf(rottenBytes), reports: reports.map(decodeReport) }
}

function decodeReport(value: unknown): Report {
  assert(Array.isArray(value), 'a report is an array')
  const fields: readonly unknown[] = value
  const [node, term, messages, bytes, rottenBytes] = fields
  assert(
    typeof node === 'string' && typeof term === 'number' && typeof messages === 'number' && typeof bytes === 'number',
    'a report has its fields',
  )
  assert(typeof rottenBytes === 'number', 'and what had rotted')
  return { node, term, messages, bytes, ...rottenOf(rottenBytes) }
}
