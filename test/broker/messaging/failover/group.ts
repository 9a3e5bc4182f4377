/** A succession of leaders over one shared log, and a client that retries until it gets a response. */
import { digestRows } from '../../../../src/broker/foundation/metadata/table-rows.ts'
import { ResponseCode } from '../../../../src/remoting/codes.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { createHarness, type Harness, type TestReply } from '../../../gateway/remoting/bindings/harness.ts'
import type { MemoryEntry } from '../../../gateway/remoting/bindings/memory-log.ts'
import { type Failure, Leader, type Step } from './leader.ts'

export interface GroupSetup {
  readonly options?: Readonly<Record<string, boolean | number>>
  /** The initial log entries. */
  readonly initialEntries: readonly MemoryEntry[]
  /** Called when a node becomes the leader, so that clients can connect to it. */
  onElected?(leader: Leader): void
}

/** Duration of the leaderless period after a failure. */
const ELECTION_MS = 400
const TURNS_PER_RESPONSE = 100
const ATTEMPTS = 50

export class Group {
  readonly clock = new ManualClock()
  readonly shared: MemoryEntry[] = []
  readonly #setup: GroupSetup
  readonly #failures: readonly Failure[]
  readonly #leaders: Leader[] = []
  #leader: Leader
  #term = 1
  #lostMs: number | undefined
  #returning: { readonly leader: Leader; readonly atMs: number } | undefined

  /** `failures[n]` is the failure of the nth leader. Leaders without one do not fail. */
  constructor(setup: GroupSetup, failures: readonly Failure[]) {
    this.#setup = setup
    this.#failures = failures
    this.shared.push(...setup.initialEntries)
    this.#leader = this.#startLeader()
  }

  get leader(): Leader {
    return this.#leader
  }

  /** The steps of the first leader. */
  get steps(): readonly Step[] {
    return this.#leaders[0]?.steps ?? []
  }

  get failovers(): number {
    return this.#term - 1
  }

  /** Advances time by `ms`, in increments of `stepMs`. */
  async wait(ms: number, stepMs = 50): Promise<void> {
    for (let passed = 0; passed < ms; passed += stepMs) {
      this.clock.advance(Math.min(stepMs, ms - passed))
      for (let turns = 0; turns < 3; turns++) await this.#turn()
      this.#checkLeader()
    }
  }

  /** Retries a request until it gets a response with a definite outcome. */
  async request(...request: Parameters<Harness['send']>): Promise<TestReply> {
    for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
      const reply = await this.tryRequest(...request)
      if (reply !== undefined) return reply
      await this.wait(100)
    }
    throw new Error(`no response to request ${request[0]}`)
  }

  /** Sends a request once. Returns undefined if there is no response, or it is unknown, busy or not-leader. */
  async tryRequest(...request: Parameters<Harness['send']>): Promise<TestReply | undefined> {
    const leader = this.#leader
    if (!leader.isLeader) return undefined
    const replies = leader.harness.send(...request)
    for (let turns = 0; turns < TURNS_PER_RESPONSE && replies.length === 0 && leader.isLeader; turns++) {
      await this.#turn()
      this.clock.advance(1)
    }
    const [reply] = replies
    if (reply === undefined || !leader.isLeader || !leader.step('respond')) return undefined
    const isUnknown =
      reply.code === ResponseCode.SERVICE_NOT_AVAILABLE ||
      reply.code === ResponseCode.SYSTEM_BUSY ||
      reply.remark?.startsWith('UNKNOWN') === true
    return isUnknown ? undefined : reply
  }

  /** The tables in which the last leader differs from a fresh replay of the log. */
  differences(): string[] {
    const replica = createHarness(this.#harnessOptions())
    for (const entry of this.shared) replica.log.apply(entry)
    return ['delayOffsets', 'halfMessages', 'popCheckpoints', 'consumerOffsets'].filter((name) => {
      const [own, other] = [this.#leader.harness, replica].map(({ log }) => log.tables.get(name)?.rows() ?? [])
      return digestRows(own ?? []) !== digestRows(other ?? [])
    })
  }

  close(): void {
    for (const leader of this.#leaders) leader.close()
  }

  #harnessOptions(): { readonly options: Readonly<Record<string, boolean | number>> } {
    return { options: this.#setup.options ?? {} }
  }

  #startLeader(): Leader {
    const { shared, clock } = this
    const failure = this.#failures[this.#leaders.length]
    const fromSnapshot = this.#leaders.length % 2 === 1
    const leader = new Leader({ shared, clock, ...this.#harnessOptions(), failure, fromSnapshot })
    this.#leaders.push(leader)
    leader.lead(this.#term)
    this.#setup.onElected?.(leader)
    return leader
  }

  #checkLeader(): void {
    const nowMs = this.clock.monotonicMs()
    if (!this.#leader.isLeader) {
      this.#lostMs ??= nowMs
      if (nowMs - this.#lostMs >= ELECTION_MS) this.#elect(nowMs)
    } else if (this.#returning !== undefined && nowMs >= this.#returning.atMs) this.#reelect(this.#returning.leader)
  }

  #elect(nowMs: number): void {
    const lost = this.#leader
    this.#lostMs = undefined
    this.#term++
    this.#leader = this.#startLeader()
    lost.follow()
    const returnMs = this.#failures[this.#leaders.length - 2]?.returnMs
    if (returnMs !== undefined) this.#returning = { leader: lost, atMs: nowMs + returnMs }
  }

  #reelect(leader: Leader): void {
    const other = this.#leader
    other.fail('deposed', Infinity)
    this.#returning = undefined
    this.#term++
    this.#leader = leader
    leader.lead(this.#term)
    other.follow()
    this.#setup.onElected?.(leader)
  }

  async #turn(): Promise<void> {
    await new Promise<void>((resolve) => setImmediate(resolve))
    this.clock.advance(0)
  }
}
