/**
 * Tells every name server who this node is: the ready leader as brokerId 0 with the group's topics, a follower under its
 * own number. The Raft term travels in `DataVersion.stateVersion`, which RocketMQ's name server compares too: an old
 * leader never overwrites a newer one's route (RocketMQ RouteInfoManager.registerBroker).
 *
 * A leader also checks every few seconds that the routes still show its registration (QUERY_DATA_VERSION), and repeats it if
 * not. The check renews its lease on the route at our name servers, and reveals that a stock one has silently ignored it.
 */
import { type Clock, oncePerTurn, type Timer } from '../lib/clock.ts'
import { errorCode, errorMessage } from '../lib/errors.ts'
import type { Log } from '../lib/log.ts'
import { DataVersion } from '../remoting/bodies/data-version.ts'
import type { NamesrvRejections } from '../remoting/bodies/namesrv.ts'
import { RequestCode, ResponseCode } from '../remoting/codes.ts'
import type { Request } from '../remoting/connection.ts'
import type { RemotingCommand } from '../remoting/command.ts'
import type { TopicConfig } from '../broker/metadata/topics.ts'
import { registerRequest, type RegisteredSelf } from './register-request.ts'
import { Perm } from '../lib/topic-flags.ts'

export interface RegistrationDeps {
  readonly client: {
    invoke(address: string, request: Request, timeoutMs: number): Promise<RemotingCommand>
    /** Ends the connection; the next request dials anew. */
    disconnect(address: string, reason: string): void
  }
  readonly clock: Clock
  readonly log: Log
  readonly self: RegisteredSelf
  readonly namesrvs: () => readonly string[]
  readonly leadership: { readonly isReady: boolean; readonly term: number }
  /** False while this node's disk is being filled: nobody is sent to a node that has not what the group has. */
  readonly isWhole: () => boolean
  readonly controlsAccess: boolean
  readonly logId: () => string | null
  readonly topics: {
    all(): Iterable<TopicConfig>
    get(name: string): TopicConfig | undefined
    readonly version: { readonly timestampMs: number; readonly counter: number }
  }
  /** A name server confirmed this node, or stopped to. */
  readonly changed: () => void
  /** A name server has this node as its group's leader, for the first time in this term. */
  readonly leads: () => void
  readonly options: {
    readonly periodMs: number
    readonly timeoutMs: number
    /** How soon a registration that failed is tried again. */
    readonly retryMs: number
  }
}

interface Target {
  /** The role that this name server confirmed last; undefined: none, it gets all topics. */
  confirmed: string | undefined
  /** The last term in which it had this node as the leader. */
  ledTerm: number
  /** The version of the topics table that it knows, or will once it has answered. */
  counter: number
  busy: boolean
  warned: boolean
  dueMs: number
  /** What it accepted last, and when to check that it still has it. */
  version: DataVersion | undefined
  checkDueMs: number
  /** Consecutive checks that found another registration, or none. */
  failedChecks: number
  /** Why it refused the last request. */
  refusal: string | undefined
  /** No retry before this, after a refusal: each one carries all topics. */
  pausedUntilMs: number
  warnedUnsecured: boolean
}

const REJECTED = 'a name server rejects this broker: clients that use it cannot find this node'
const CHECK_PERIOD_MS = 5_000
const REFUSAL_PAUSE_MS = 1_000
/** One failed check is repaired by registering again; a second one shows that this does not help. */
const FAILED_CHECKS_MAX = 2
const NOT_LISTED =
  'it accepts the registration but does not keep it: another master of this name, or one with a higher term, holds the route'

const MASTER_ID = 0
/** `brokerPermission` where nothing is forbidden. */
const READ_AND_WRITE = Perm.read | Perm.write
/** A stop waits no longer for a name server (RocketMQ BrokerOuterAPI.unregisterBroker). */
const UNREGISTER_WITHIN_MS = 3_000

export class NamesrvRegistration {
  readonly #deps: RegistrationDeps
  readonly #targets = new Map<string, Target>()
  /** Topics changed lately, with the version of the table that brought the change. */
  readonly #changed = new Map<string, number>()
  readonly #timer: Timer
  /** Once, however much changed in this turn. */
  readonly #schedule: () => void
  #closed = false

  constructor(deps: RegistrationDeps) {
    this.#deps = deps
    this.#timer = deps.clock.every(deps.options.retryMs, () => this.#run())
    this.#schedule = oncePerTurn(deps.clock, () => this.#run())
  }

  /** The role changed: registers at once. */
  roleChanged(): void {
    for (const target of this.#targets.values())
      Object.assign(target, { confirmed: undefined, failedChecks: 0, pausedUntilMs: 0 })
    this.#schedule()
  }

  /** Topics were made, changed or deleted: what changed in one turn is registered together. */
  topicChanged(topics: Iterable<string>): void {
    for (const topic of topics) this.#changed.set(topic, this.#deps.topics.version.counter)
    this.#schedule()
  }

  /**
   * The connection to a name server ended: it forgets who registered by it (RocketMQ BrokerHousekeepingService), and one
   * that was started again knows nobody.
   */
  connectionLost(address: string): void {
    const target = this.#targets.get(address)
    if (target?.confirmed === undefined) return
    target.confirmed = undefined
    this.#schedule()
  }

  /** True when every name server has confirmed this node in its present role and term. */
  get isConfirmed(): boolean {
    const role = this.#roleKey()
    return this.#deps.namesrvs().every((address) => this.#targets.get(address)?.confirmed === role)
  }

  /** The name servers that can be reached and do not accept this node. */
  get rejections(): NamesrvRejections {
    return [...this.#targets].flatMap(([namesrv, { refusal, failedChecks }]) => {
      const reason = refusal ?? (failedChecks >= FAILED_CHECKS_MAX ? NOT_LISTED : undefined)
      return reason === undefined ? [] : [{ namesrv, reason }]
    })
  }

  /** Says nothing any more: name servers see that the connection ends. */
  abandon(): void {
    this.#closed = true
    this.#timer.cancel()
  }

  /** Takes this node out of all routes; for a clean stop. */
  async close(): Promise<void> {
    this.abandon()
    const { client, options } = this.#deps
    const request: Request = { code: RequestCode.UNREGISTER_BROKER, header: this.#place() }
    const timeoutMs = Math.min(options.timeoutMs, UNREGISTER_WITHIN_MS)
    // A name server that cannot be reached forgets this node by itself.
    await Promise.allSettled(this.#deps.namesrvs().map((address) => client.invoke(address, request, timeoutMs)))
  }

  #place(): Request['header'] {
    const { brokerName, address: brokerAddr, clusterName } = this.#deps.self
    return { brokerName, brokerAddr, clusterName, brokerId: this.#brokerId() }
  }

  #brokerId(): number {
    return this.#deps.leadership.isReady ? MASTER_ID : this.#deps.self.followerId
  }

  /** A name server that knows another one than this is told everything. */
  #roleKey(): string {
    return `${this.#brokerId()}/${this.#deps.leadership.term}/${this.#deps.self.permission}`
  }

  #run(): void {
    if (this.#closed || !this.#deps.isWhole()) return
    const nowMs = this.#deps.clock.monotonicMs()
    for (const address of this.#deps.namesrvs()) {
      let target = this.#targets.get(address)
      if (target === undefined) {
        target = {
          confirmed: undefined,
          ledTerm: 0,
          counter: 0,
          busy: false,
          warned: false,
          dueMs: 0,
          version: undefined,
          checkDueMs: 0,
          failedChecks: 0,
          refusal: undefined,
          pausedUntilMs: 0,
          warnedUnsecured: false,
        }
        this.#targets.set(address, target)
      }
      if (target.busy || target.pausedUntilMs > nowMs) continue
      if (target.dueMs <= nowMs || this.#isBehind(target)) void this.#register(address, target)
      else if (this.#deps.leadership.isReady && target.checkDueMs <= nowMs) void this.#check(address, target)
    }
  }

  /** Does not mark the target busy: a registration need not wait for it. */
  async #check(address: string, target: Target): Promise<void> {
    const { client, options, clock, log } = this.#deps
    const { version } = target
    if (version === undefined) return
    target.checkDueMs = clock.monotonicMs() + CHECK_PERIOD_MS
    const request = { code: RequestCode.QUERY_DATA_VERSION, header: this.#place(), body: DataVersion.encode(version) }
    // A name server that does not answer is noticed by the next registration.
    const response = await client.invoke(address, request, options.timeoutMs).catch(() => undefined)
    if (this.#closed || response === undefined || target.busy || target.version !== version) return
    if (response.code !== ResponseCode.SUCCESS) return
    target.failedChecks = response.fields.get('changed') === 'true' ? target.failedChecks + 1 : 0
    if (target.failedChecks === 0) return
    if (target.failedChecks === FAILED_CHECKS_MAX) log.error({ namesrv: address, reason: NOT_LISTED }, REJECTED)
    target.confirmed = undefined
    this.#schedule()
  }

  #isBehind(target: Target): boolean {
    const isTold = !this.#deps.leadership.isReady || target.counter === this.#deps.topics.version.counter
    return target.confirmed !== this.#roleKey() || !isTold
  }

  async #register(address: string, target: Target): Promise<void> {
    const { client, options, log, clock, topics } = this.#deps
    target.busy = true
    const role = this.#roleKey()
    const { counter } = topics.version
    // Now and then everything, in case the name server lost something.
    const isWhole = target.confirmed !== role || target.counter === counter
    const version = this.#version()
    const request = this.#request(isWhole, target.counter, version)
    if (isWhole) target.counter = counter
    try {
      const response = await client.invoke(address, request, options.timeoutMs)
      if (response.code === ResponseCode.SYSTEM_BUSY) throw new Error(response.remark ?? 'the name server is busy')
      if (response.code !== ResponseCode.SUCCESS) return this.#refused(address, target, response)
      this.#warnIfUnsecured(address, target, response)
      target.refusal = undefined
      target.version = version
      // Frequent registrations must not postpone the check for good.
      if (target.checkDueMs === 0) target.checkDueMs = clock.monotonicMs() + CHECK_PERIOD_MS
      target.confirmed = role
      target.counter = counter
      target.dueMs = clock.monotonicMs() + options.periodMs
      if (target.warned) log.info({ namesrv: address }, 'registered again with a name server')
      target.warned = false
    } catch (error) {
      target.confirmed = undefined
      target.refusal = undefined
      target.failedChecks = 0
      // Nothing more until the timer's next round.
      target.busy = false
      if (this.#closed) return
      // Where packets were dropped, a connection passes nothing for minutes after the way is free again; a new one does.
      if (errorCode(error) === 'REMOTING_TIMEOUT') client.disconnect(address, 'it did not answer in time')
      if (!target.warned)
        log.warn({ namesrv: address, reason: errorMessage(error) }, 'cannot register with a name server')
      target.warned = true
      this.#deps.changed()
      return
    }
    target.busy = false
    this.#deps.changed()
    this.#noteLed(target)
    this.#forget()
    // What changed while it was on its way goes now.
    if (!this.#closed && this.#isBehind(target)) void this.#register(address, target)
  }

  #refused(namesrv: string, target: Target, response: RemotingCommand): void {
    const reason = response.remark ?? `response code ${response.code}`
    if (target.refusal !== reason && !this.#closed) this.#deps.log.error({ namesrv, reason }, REJECTED)
    const pausedUntilMs = this.#deps.clock.monotonicMs() + REFUSAL_PAUSE_MS
    Object.assign(target, { confirmed: undefined, busy: false, warned: true, refusal: reason, pausedUntilMs })
    this.#deps.changed()
  }

  #warnIfUnsecured(namesrv: string, target: Target, response: RemotingCommand): void {
    if (!this.#deps.controlsAccess || target.warnedUnsecured || response.fields.get('raftmqIdentified') === 'true')
      return
    target.warnedUnsecured = true
    const advice =
      'a name server did not verify this node, so anybody may be able to change its routes: give it the cluster secret'
    this.#deps.log.warn({ namesrv }, advice)
  }

  #noteLed(target: Target): void {
    const { isReady, term } = this.#deps.leadership
    if (!isReady || target.ledTerm === term || target.confirmed !== this.#roleKey()) return
    target.ledTerm = term
    this.#deps.leads()
  }

  /** Drops changes that every name server knows of, or will be told with everything else. */
  #forget(): void {
    let known = Number.POSITIVE_INFINITY
    // Who is being told everything needs what changed since that was written.
    for (const { confirmed, busy, counter } of this.#targets.values()) {
      if (busy || confirmed !== undefined) known = Math.min(known, counter)
    }
    for (const [topic, counter] of this.#changed) if (counter <= known) this.#changed.delete(topic)
  }

  #version(): DataVersion {
    const { self, topics, leadership } = this.#deps
    const { timestampMs, counter } = topics.version
    // A name server passes over topics of a version that it has, and a permission changes no topic.
    return { stateVersion: leadership.term, timestamp: timestampMs + READ_AND_WRITE - self.permission, counter }
  }

  #request(isWhole: boolean, since: number, version: DataVersion): Request {
    const { self, topics, leadership } = this.#deps
    const isLeader = leadership.isReady
    const { permission } = self
    const changed = [...this.#changed].flatMap(([name, at]) => (at > since ? (topics.get(name) ?? []) : []))
    // Producers go by the routes: what is not to be written is in none of theirs (BrokerController.registerBrokerAll).
    // As pairs: a topic may be called `__proto__`, which cannot be assigned.
    const rows = Array.from(isWhole ? topics.all() : changed, (topic) => {
      const row = permission === READ_AND_WRITE ? topic : { ...topic, perm: topic.perm & permission }
      return [topic.topicName, row] as const
    })
    const brokerId = isLeader ? MASTER_ID : self.followerId
    return registerRequest(self, {
      brokerId,
      standsIn: self.isSlave,
      topics: Object.fromEntries(rows),
      isComplete: isWhole,
      logId: this.#deps.logId(),
      controlsAccess: this.#deps.controlsAccess,
      version,
    })
  }
}
