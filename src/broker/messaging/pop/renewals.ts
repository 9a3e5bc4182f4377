/**
 * Renews the deliveries of push consumers without voiding their receipts, so that any gateway can settle them.
 *
 * A message that shares its popped batch moves to a popped batch of its own, dated one millisecond before the pop, and
 * is renewed in place from then on. For example, a receipt with pop time 1000 also finds the popped batch dated 999.
 * Every other change and every later delivery is dated after the pop, so an old receipt never finds one of those.
 */
import { lruCache } from '../../../lib/lru-cache.ts'
import { collectPaced } from '../../../lib/pacing.ts'
import { poppedTopicOf } from '../../../message/pop-retries.ts'
import type { Receipt } from '../../foundation/api/shapes.ts'
import type { PopProposer } from './pop-proposer.ts'
import { type PoppedBatch, poppedBatchKey, popChanges } from './popped-batches.ts'
import { newVisibility } from './invisibility.ts'
import { remainingMsOf } from './flight.ts'
import { orderChanges } from './ordered-pops.ts'
import type { PopQueue } from './pop-queue.ts'
import type { PopBase } from './positions.ts'
import { isRenewalDue, RENEWALS_PER_INVISIBLE_TIME } from './recipients.ts'
import { rethrowBug } from '../../foundation/leases/lease-watcher.ts'

export interface PopRenewalsDeps extends PopBase {
  readonly proposer: PopProposer
}

interface Renewal {
  /** Counted from now. */
  readonly invisibleMs: number
  readonly owner: string
}

const SUBSCRIPTIONS_MAX = 10_000
const MESSAGES_AT_A_TIME = 128

const subscribedTopic = ({ topic, group }: PopQueue): string => poppedTopicOf(topic, group) ?? topic

export class PopRenewals {
  readonly #deps: PopRenewalsDeps
  /** The latest round of `takeOver`, by group and topic. */
  readonly #rounds = lruCache<string, { readonly atMs: number; readonly popTimeMs: number }>(SUBSCRIPTIONS_MAX)

  constructor(deps: PopRenewalsDeps) {
    this.#deps = deps
  }

  /** The popped batch in which this delivery of an unordered message is unacknowledged. */
  find(queue: PopQueue, { start, popTimeMs }: Omit<Receipt, 'ordered'>, offset: number): PoppedBatch | undefined {
    const { poppedBatches } = this.#deps
    const original = poppedBatches.get(poppedBatchKey(queue, start, popTimeMs))
    if (original?.pending.has(offset) === true) return original
    return poppedBatches.renewedAmong(queue, popTimeMs, [offset])[0]
  }

  /** Does nothing if the message has left the popped batch. Rejects like `Proposals.command`. */
  async renew(poppedBatch: PoppedBatch, offset: number, { invisibleMs, owner }: Renewal): Promise<void> {
    const { poppedBatches, proposer, acks, deliveryHistory, clock } = this.#deps
    const { key, start, pending, isUncounted } = poppedBatch
    const isInPlace = start === offset && pending.size === 1
    const popTimeMs = poppedBatch.popTimeMs - (isInPlace ? 0 : 1)
    const renewedKey = poppedBatchKey(poppedBatch, offset, popTimeMs)
    if (!pending.has(offset) || (!isInPlace && poppedBatches.get(renewedKey) !== undefined)) return
    // The invisible time must grow even if the clock went back, because `PopExpiryTracker` recognizes a renewal by a
    // changed `invisibleMs`.
    const totalMs = Math.max(clock.nowMs() + invisibleMs - popTimeMs, poppedBatch.invisibleMs + 1)
    const change = popChanges.move({ key, offset, popTimeMs, invisibleMs: totalMs, uncounted: Number(isUncounted) })
    await acks.during(key, [offset], () => proposer.propose(change, owner))
    const renewed = poppedBatches.get(renewedKey)
    const holder = deliveryHistory.holders.get(poppedBatch)
    if (renewed !== undefined && holder !== undefined) deliveryHistory.holders.set(renewed, holder)
  }

  /**
   * A consumer is settling a message that its gateway does not renew, so it may have more of them in its cache. Starts
   * to renew those, and returns whether the delivery is still in flight. With an `invisibleMs` of 0 it renews nothing,
   * and returns whether the delivery is still invisible.
   */
  takeOver(queue: PopQueue, receipt: Receipt, offset: number, renewal: Renewal): boolean {
    const { ordered, popTimeMs } = receipt
    const { poppedBatches, clock } = this.#deps
    const poppedBatch = ordered ? undefined : this.find(queue, receipt, offset)
    const flight = ordered ? poppedBatches.ordered.flightOf(queue, popTimeMs) : undefined
    if (poppedBatch === undefined && flight?.isPending(offset) !== true) return false
    if (renewal.invisibleMs === 0) {
      if (poppedBatch === undefined) return remainingMsOf(flight) > 0
      return clock.monotonicMs() - poppedBatch.seenMs < poppedBatch.heldMs
    }
    const round = ordered ? this.renewOrdered(queue, popTimeMs, renewal) : this.#renewSince(queue, popTimeMs, renewal)
    // The next round repeats what has failed. At worst, a message is delivered again.
    round.catch(rethrowBug)
    return true
  }

  /** Renews the unsettled messages of an ordered pop, if that is due. Rejects like `Proposals.command`. */
  async renewOrdered(queue: PopQueue, popTimeMs: number, { invisibleMs, owner }: Renewal): Promise<void> {
    const { poppedBatches, proposer } = this.#deps
    const flight = poppedBatches.ordered.flightOf(queue, popTimeMs)
    if (flight === undefined || !isRenewalDue(flight, invisibleMs)) return
    const visibility = newVisibility(this.#deps, popTimeMs, invisibleMs)
    const changes = flight.offsets.flatMap((offset) => {
      const delivery = poppedBatches.ordered.deliveryOf(queue, offset)
      if (delivery === undefined || delivery.isAcknowledged || delivery.isPostponed) return []
      const isUncounted = delivery.nextAttempt === delivery.attempt
      return [orderChanges.move(queue, popTimeMs, { offset, isUncounted, isRenewal: true, ...visibility })]
    })
    await Promise.all(changes.map((change) => proposer.proposeFor(owner, change)))
  }

  /**
   * Renews the messages that the consumer may have in its cache. Popped batches do not name their consumer, but a cache
   * is processed roughly in order, so this renews everything that the group has popped since one invisible time before
   * `popTimeMs`. That may include a message that no consumer holds. It reappears once the consumer has moved past it or
   * has finished.
   */
  async #renewSince(queue: PopQueue, popTimeMs: number, renewal: Renewal): Promise<void> {
    const { poppedBatches, deliveryHistory, clock } = this.#deps
    const { invisibleMs } = renewal
    const periodMs = invisibleMs / RENEWALS_PER_INVISIBLE_TIME
    const topic = subscribedTopic(queue)
    const key = `${queue.group} ${topic}`
    const atMs = clock.monotonicMs()
    const last = this.#rounds.get(key)
    if (last !== undefined && atMs - last.atMs < periodMs && popTimeMs > last.popTimeMs - periodMs) return
    this.#rounds.set(key, { atMs, popTimeMs })
    const due = await collectPaced(clock, poppedBatches.ofGroup(queue.group), (poppedBatch) => {
      const mayBeCached =
        subscribedTopic(poppedBatch) === topic &&
        poppedBatch.popTimeMs >= popTimeMs - invisibleMs &&
        poppedBatch.invisibleMs >= invisibleMs &&
        deliveryHistory.holders.get(poppedBatch)?.isPostponed !== true
      const remainingMs = poppedBatch.popTimeMs + poppedBatch.invisibleMs - clock.nowMs()
      return mayBeCached && remainingMs < invisibleMs - periodMs ? poppedBatch : undefined
    })
    const renewing: Promise<void>[] = []
    for (const poppedBatch of due) {
      for (const offset of poppedBatch.pending) {
        renewing.push(this.renew(poppedBatch, offset, renewal))
        if (renewing.length === MESSAGES_AT_A_TIME) await Promise.all(renewing.splice(0))
      }
    }
    await Promise.all(renewing)
  }
}
