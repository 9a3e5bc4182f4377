/**
 * Byte budgets for the state that clients create, with an account for each owner.
 *
 * An owner may hold `maxOwnerSharePercent` of what the other owners leave of a budget (dynamic thresholds, Choudhury
 * and Hahne, 1998). With the default of 66%, the first owner may take 66 MB of 100 MB, and the second then 22 MB of the
 * remaining 34 MB. A sole owner therefore gets most of a budget, and yet each owner leaves room for the next one.
 */
import type { BudgetUsage, OwnerUsage } from '../../../domain/contracts/usage.ts'
import { assert } from '../../../lib/assert.ts'
import { brokerError } from '../common/errors.ts'
import { BROKER_OWNER } from './owner.ts'

export interface LedgerDeps {
  /** Read at every check, so changes take effect at once. */
  readonly options: { readonly maxStateBytes: number; readonly maxOwnerSharePercent: number }
  readonly isAdministrator: (owner: string) => boolean
}

export interface BudgetSpec {
  /** Appears in errors, metrics and `raftmq usage`. */
  readonly name: string
  /** The limit, as a fraction of `maxStateBytes` or as the value of another option. */
  readonly size: number | { readonly option: string; readonly maxBytes: () => number }
  /** What the owner can do when the limit is reached, such as `close unused consumers`. */
  readonly remedy: string
  /** It is normal for the budget to be full, because old rows make room for new ones. */
  readonly isCache?: boolean | undefined
  /** A budget that is charged together with this one. */
  readonly parent?: Budget | undefined
}

interface Account {
  bytes: number
  rows: number
  /** Promised to proposals in flight. */
  reservedBytes: number
}

const heldBy = (account: Account | undefined): number =>
  account === undefined ? 0 : account.bytes + account.reservedBytes

/**
 * An owner that holds less than this fraction of a budget gets a larger share of the parent budget: halfway between
 * `maxOwnerSharePercent` and 100, by default 83% instead of 66%. An owner that has filled one table can therefore still
 * consume, which needs a few rows in other tables, and yet leaves room for other owners.
 */
const SMALL_FRACTION = 1 / 64
/** Caps the `SMALL_FRACTION` allowance of one budget, because there are many budgets and their allowances add up. */
const SMALL_BYTES_MAX = 512 * 1024

/** An administrator may hold this much of a budget even if clients have used all of it. */
const RESERVE_FRACTION = 1 / 8

/** All operations except `usage` take constant time. */
export class Budget {
  readonly name: string
  readonly #spec: BudgetSpec
  readonly #deps: LedgerDeps
  readonly #accounts = new Map<string, Account>()
  readonly #total: Account = { bytes: 0, rows: 0, reservedBytes: 0 }
  #refusals = 0

  constructor(spec: BudgetSpec, deps: LedgerDeps) {
    this.name = spec.name
    this.#spec = spec
    this.#deps = deps
  }

  get maxBytes(): number {
    const { size } = this.#spec
    return typeof size === 'number' ? Math.floor(size * this.#deps.options.maxStateBytes) : size.maxBytes()
  }

  bytesOf(owner: string): number {
    return this.#accounts.get(owner)?.bytes ?? 0
  }

  isAboveAverage(owner: string, unit: 'bytes' | 'rows'): boolean {
    return (this.#accounts.get(owner)?.[unit] ?? 0) * this.#accounts.size >= this.#total[unit]
  }

  /** Returns `BROKER_LIMIT_EXCEEDED` if `owner` may not hold `bytes` more. */
  refusal(owner: string, bytes: number): Error | undefined {
    if (bytes <= 0) return undefined
    const { parent } = this.#spec
    const smallBytes = Math.min(SMALL_BYTES_MAX, SMALL_FRACTION * Math.min(this.maxBytes, parent?.maxBytes ?? Infinity))
    const isSmall = heldBy(this.#accounts.get(owner)) + bytes <= smallBytes
    const error = this.#refusal(owner, bytes, false)
    return error ?? (parent === undefined ? undefined : parent.#refusal(owner, bytes, isSmall))
  }

  /**
   * Like `refusal`, for state that its owner may never delete. Such state must leave headroom: 1/8 of the owner's usage
   * for the same owner's short-lived state, and 1/32 of the total usage for that of other owners, in case many small
   * owners fill the budget.
   */
  headroomRefusal(owner: string, bytes: number): Error | undefined {
    const headroom = Math.floor(heldBy(this.#accounts.get(owner)) / 8 + heldBy(this.#total) / 32)
    return bytes <= 0 ? undefined : this.refusal(owner, bytes + headroom)
  }

  /** Whether `owner` is close to a `headroomRefusal`, so that state which it has abandoned should make room. */
  isCrowded(owner: string): boolean {
    const margin = heldBy(this.#accounts.get(owner)) / 3 + heldBy(this.#total) / 16
    return !this.fits(owner, margin) || this.#spec.parent?.isCrowded(owner) === true
  }

  /** Like `refusal`, for state that is dropped instead of refused. It counts nothing and ignores the parent. */
  fits(owner: string, bytes: number): boolean {
    return heldBy(this.#accounts.get(owner)) + bytes <= this.#maxBytesOf(owner, false)
  }

  /** Throws the `refusal`, if there is one. */
  check(owner: string, bytes: number): void {
    const error = this.refusal(owner, bytes)
    if (error !== undefined) throw error
  }

  /** Records state without checking the limits. The amounts may be negative. */
  charge(owner: string, bytes: number, rows = 1): void {
    this.#add(owner, bytes, rows, 0)
  }

  release(owner: string, bytes: number, rows = 1): void {
    this.#add(owner, -bytes, -rows, 0)
  }

  /** Counts `bytes` against the limits, but not as usage, until the same amount is reserved with a negative sign. */
  reserve(owner: string, bytes: number): void {
    this.#add(owner, 0, 0, bytes)
  }

  /** Lists at most `maxOwners` owners. Takes time in proportion to the number of owners. */
  usage(maxOwners: number): BudgetUsage {
    const owners: OwnerUsage[] = []
    for (const [owner, { bytes, rows }] of this.#accounts) {
      if (rows === 0 || (owners.length >= maxOwners && bytes <= (owners.at(-1)?.bytes ?? Infinity))) continue
      const at = owners.findLastIndex((other) => other.bytes >= bytes) + 1
      owners.splice(at, 0, { owner, bytes, rows, maxBytes: this.#maxBytesOf(owner, false) })
      if (owners.length > maxOwners) owners.pop()
    }
    const { name, maxBytes } = this
    const { bytes, rows } = this.#total
    const isCache = this.#spec.isCache === true
    return { name, bytes, rows, maxBytes, isCache, ownerCount: this.#accounts.size, refusals: this.#refusals, owners }
  }

  #maxBytesOf(owner: string, isSmall: boolean): number {
    const { options, isAdministrator } = this.#deps
    const { maxBytes } = this
    const left = Math.max(0, maxBytes - heldBy(this.#total) + heldBy(this.#accounts.get(owner)))
    if (owner === BROKER_OWNER || isAdministrator(owner)) return Math.max(left, Math.floor(RESERVE_FRACTION * maxBytes))
    const percent = isSmall ? (options.maxOwnerSharePercent + 100) / 2 : options.maxOwnerSharePercent
    return Math.floor((left * percent) / 100)
  }

  #refusal(owner: string, bytes: number, isSmall: boolean): Error | undefined {
    const held = heldBy(this.#accounts.get(owner))
    const limit = this.#maxBytesOf(owner, isSmall)
    if (held + bytes <= limit) return undefined
    this.#refusals++
    const { size, remedy } = this.#spec
    return brokerError(
      'BROKER_LIMIT_EXCEEDED',
      `the ${this.name} budget is exhausted for ${owner === BROKER_OWNER ? 'the broker' : owner}, which holds ${held} ` +
        `bytes, needs ${bytes} more and is limited to ${limit} of ${this.maxBytes}; ${remedy} (see raftmq usage), or ` +
        `raise ${typeof size === 'number' ? 'maxStateBytes' : size.option}`,
    )
  }

  #add(owner: string, bytes: number, rows: number, reservedBytes: number): void {
    const account = this.#accounts.getOrInsertComputed(owner, () => ({ bytes: 0, rows: 0, reservedBytes: 0 }))
    account.bytes += bytes
    account.rows += rows
    account.reservedBytes += reservedBytes
    this.#total.bytes += bytes
    this.#total.rows += rows
    this.#total.reservedBytes += reservedBytes
    if (account.bytes === 0 && account.rows === 0 && account.reservedBytes === 0) this.#accounts.delete(owner)
    const { parent } = this.#spec
    if (parent !== undefined) parent.#add(owner, bytes, rows, reservedBytes)
  }
}

/**
 * The highest ratio of usage to limit among a budget and its listed owners; 1 at the limit. It is 0 for a cache, which
 * is full in normal use.
 */
export function pressureOf({ isCache, owners, ...total }: BudgetUsage): number {
  return isCache ? 0 : Math.max(...[total, ...owners].map(({ bytes, maxBytes }) => bytes / Math.max(1, maxBytes)))
}

/** The budgets of one node, for replicated tables and for registries in its memory. Amounts are whole bytes. */
export class Ledger {
  readonly #deps: LedgerDeps
  readonly #budgets = new Map<string, Budget>()

  constructor(deps: LedgerDeps) {
    this.#deps = deps
  }

  /** Creates a budget, which is part of every later report. */
  budget(spec: BudgetSpec): Budget {
    assert(!this.#budgets.has(spec.name), 'the budget % already exists', spec.name)
    const budget = new Budget(spec, this.#deps)
    this.#budgets.set(spec.name, budget)
    return budget
  }

  isAdministrator(owner: string): boolean {
    return this.#deps.isAdministrator(owner)
  }

  /** Each budget with its `maxOwners` largest owners. */
  usage(maxOwners: number): BudgetUsage[] {
    return Array.from(this.#budgets.values(), (budget) => budget.usage(maxOwners))
  }
}
