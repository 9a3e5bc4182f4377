/**
 * Enforces the quotas of consumer groups (docs/operations/quotas.md). Every replica serves pulls, so each node tells
 * the others what it has delivered, and they charge it to their own meters. A group thus has one rate, wherever it
 * reads.
 */
import { Alarm } from '../../../lib/alarm.ts'
import type { Clock } from '../../../lib/clock.ts'
import { arrayOf, isCount, isString, tupleOf } from '../../../lib/guards.ts'
import { fromPeer } from '../peers/peer-wire.ts'
import type { Peers } from '../peers/peers.ts'
import { busy } from '../replication/proposal-outcomes.ts'
import type { Meters } from './meters.ts'

export interface DeliveryThrottleDeps {
  readonly meters: Meters
  readonly peers: Peers
  readonly clock: Clock
}

/**
 * What one read may deliver. Its messages are taken from the quota in advance, so that concurrent reads do not exceed
 * it.
 */
export interface Grant {
  /** 0: the group has to wait. */
  readonly messages: number
  /** At least 1. The first message may exceed it. */
  readonly bytes: number
  /** Must be called once, with what was delivered. */
  settle(delivered?: { readonly count: number; readonly bytes: number }): void
}

const METHOD = 'quotas.delivered'
const REPORT_MS = 100
const REPORT_TIMEOUT_MS = 1_000
const REPORT_GROUPS_MAX = 5_000
const Report = arrayOf(tupleOf(isString, isCount, isCount), REPORT_GROUPS_MAX)
/** A held request checks again after this time, in case the quota was raised. */
const DELAY_MS_MAX = 1_000

export class DeliveryThrottle {
  readonly #deps: DeliveryThrottleDeps
  readonly #unreported = new Map<string, [group: string, messages: number, bytes: number]>()
  readonly #alarm: Alarm

  constructor(deps: DeliveryThrottleDeps) {
    this.#deps = deps
    this.#alarm = new Alarm(deps.clock, () => this.#report())
    deps.peers.handle(METHOD, (_from, meta) => {
      for (const [group, messages, bytes] of fromPeer(Report, meta, 'delivery report')) {
        this.#meterOf(group)?.take(messages, bytes)
      }
      return Promise.resolve({ meta: null })
    })
  }

  /** Undefined if the group has no quota. */
  grant(group: string, maxCount: number): Grant | undefined {
    const meter = this.#meterOf(group)
    if (meter === undefined) return undefined
    const messages = meter.msUntil(1, 1) > 0 ? 0 : Math.min(maxCount, Math.floor(meter.messages.balance))
    meter.take(messages, 0)
    return {
      messages,
      bytes: Math.max(1, Math.floor(meter.bytes.balance)),
      settle: ({ count, bytes } = { count: 0, bytes: 0 }) => {
        this.#meterOf(group)?.take(count - messages, bytes)
        if (count > 0) this.#delivered(group, count, bytes)
      },
    }
  }

  /** How many milliseconds a request that has messages to deliver must wait. Counts as a delay unless it is 0. */
  delay(group: string): number {
    const meter = this.#meterOf(group)
    const delayMs = meter?.msUntil(1, 1) ?? 0
    if (meter !== undefined && delayMs > 0) this.#deps.meters.statsOf(meter).delays++
    return Math.min(Math.ceil(delayMs), DELAY_MS_MAX)
  }

  /** `BROKER_BUSY`, for a request that cannot wait any longer. */
  rejection(group: string): Error {
    this.#deps.meters.statsOf({ type: 'group', name: group }).rejections++
    return busy(`${this.#meterOf(group)?.exceeded ?? `group ${group} was throttled`}; retry later`, 'quota')
  }

  close(): void {
    this.#alarm.cancel()
  }

  #meterOf(group: string) {
    const { meters, clock } = this.#deps
    return meters.get('group', group, clock.monotonicMs())
  }

  #delivered(group: string, messages: number, bytes: number): void {
    const [, earlierMessages, earlierBytes] = this.#unreported.get(group) ?? [group, 0, 0]
    this.#unreported.set(group, [group, earlierMessages + messages, earlierBytes + bytes])
    this.#alarm.fireBy(this.#deps.clock.monotonicMs() + REPORT_MS)
  }

  /** A report that is lost is not repeated: the group then gets a little more than its quota. */
  #report(): void {
    const { peers } = this.#deps
    const rows = [...this.#unreported.values()]
    this.#unreported.clear()
    for (let at = 0; at < rows.length; at += REPORT_GROUPS_MAX) {
      const request = { method: METHOD, meta: rows.slice(at, at + REPORT_GROUPS_MAX), timeoutMs: REPORT_TIMEOUT_MS }
      for (const id of peers.ids) peers.sendRequest(id, request).catch(() => undefined)
    }
  }
}
