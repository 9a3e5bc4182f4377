/**
 * Ships the outbox of each other broker group. Runs on the leader, which sends only committed messages, one batch at a
 * time, and forgets them once the target has stored them. A batch is repeated after any failure; the target recognizes
 * it (`inbox.ts`). A target that was restored from a backup gets again what it lacks, as far as the log still has it.
 */
import { errorMessage } from '../../../lib/errors.ts'
import { busy } from '../../foundation/common/errors.ts'
import type { CorruptMessages } from '../../foundation/maintenance/corrupt-messages.ts'
import type { ConsumeServices } from '../consume/services.ts'
import { type Envelope, envelopesOf, outboxTopic, targetOf } from './envelope.ts'
import type { MessageHomes } from './homes.ts'
import { OneProposalEach } from './one-proposal-each.ts'
import { outboxOperations } from './operations.ts'
import { outboxCommands, type OutboxTable } from './table.ts'
import type { PeriodicTask } from '../../foundation/tasks/tasks.ts'
import type { Hold } from '../../foundation/progress/queue-holds.ts'
import type { Leading } from '../../foundation/tasks/terms.ts'

export interface OutboxDeps extends ConsumeServices {
  readonly outboxTable: OutboxTable
  readonly messageHomes: MessageHomes
}

export interface OutboxBacklog {
  readonly target: string
  readonly messages: number
  /** Why the last attempt failed. */
  readonly error: string | undefined
}

interface Lane {
  /** After a failure, only the timer starts the next attempt. */
  error: string | undefined
  /** While the target gets messages again: the queueOffset of the next. */
  resendFrom: number | undefined
  /** When an idle lane next asks what the target lacks. */
  probeAtMs: number
}

const RETRY_MS = 200
const PROBE_PERIOD_MS = 10_000
const BATCH_MESSAGES = 1_024
const BATCH_BYTES = 512 * 1024

export class Outbox {
  /** The messages that this node has shipped since it started. */
  shippedCount = 0
  readonly #deps: OutboxDeps
  /** By target. Complete while this node is a ready leader. */
  readonly #lanes = new Map<string, Lane>()
  readonly #takeBacks: Leading<OneProposalEach>
  readonly #task: PeriodicTask

  constructor(deps: OutboxDeps) {
    this.#deps = deps
    this.#takeBacks = deps.terms.local(() => new OneProposalEach())
    this.#task = deps.tasks.every({ name: 'outbox', periodMs: RETRY_MS, isLeaderOnly: true, startsStopped: true }, () =>
      this.#lanes.forEach((lane, target) => this.#wake(target, lane)),
    )
  }

  roleChanged(): void {
    if (this.#deps.leadership.isReady) for (const topic of this.#deps.store.topics()) this.arrived(topic)
  }

  arrived(topic: string): void {
    const target = targetOf(topic)
    if (target === undefined) return
    const lane = this.#lanes.getOrInsertComputed(target, () => ({
      error: undefined,
      resendFrom: undefined,
      probeAtMs: 0,
    }))
    this.#task.start()
    if (lane.error === undefined) this.#wake(target, lane)
  }

  /** The number of committed messages that `target` has yet to confirm. */
  backlogOf(target: string): number {
    return this.#deps.store.queue(outboxTopic(target), 0).count(this.#range(target).from)
  }

  /** One for each group that has ever had an outbox here. Only a ready leader knows all of them. */
  backlogs(): OutboxBacklog[] {
    return [...this.#lanes].map(([target, { error }]) => ({ target, messages: this.backlogOf(target), error }))
  }

  /** Returns a function that tells whether the messages that are committed now have been shipped. */
  watchShipping(): () => boolean {
    const ends = [...this.#lanes.keys()].map((target) => ({ target, end: this.#range(target).end }))
    return () => ends.every(({ target, end }) => this.#range(target).from >= end)
  }

  /** The messages that wait for other broker groups. */
  *holds(): Generator<Hold> {
    for (const target of this.#lanes.keys()) {
      yield { topic: outboxTopic(target), queueId: 0, group: target, reason: 'outbox', from: this.#range(target).from }
    }
  }

  #range(target: string): { readonly min: number; readonly from: number; readonly end: number } {
    const { min, max } = this.#deps.store.queue(outboxTopic(target), 0)
    const next = this.#lanes.get(target)?.resendFrom ?? this.#deps.outboxTable.shipped(target)
    return { min, from: Math.min(max, Math.max(min, next)), end: max }
  }

  #read(target: string, queueOffset: number, maxCount: number): ReturnType<CorruptMessages['pull']> {
    const position = { topic: outboxTopic(target), queueId: 0, queueOffset }
    return this.#deps.corruptMessages.pull({ ...position, maxCount, maxBytes: BATCH_BYTES })
  }

  #wake(target: string, lane: Lane): void {
    if (!this.#task.isActive) return
    if (this.backlogOf(target) > 0) return void this.#task.attempt(() => this.#shipAll(target, lane), target)
    this.#task.succeeded(target)
    const nowMs = this.#deps.clock.monotonicMs()
    if (nowMs < lane.probeAtMs) return
    lane.probeAtMs = nowMs + PROBE_PERIOD_MS
    // A target that does not answer is asked again, and has nothing waiting for it meanwhile.
    this.#probe(target, lane).catch(() => undefined)
  }

  async #probe(target: string, lane: Lane): Promise<void> {
    const { min, from } = this.#range(target)
    if (min === from || this.#deps.brokerGroups.get(target)?.state === 'removed') return
    const { missingFrom } = await this.#send(target, { from, rerouted: [], body: Buffer.alloc(0) })
    if (missingFrom === undefined || this.backlogOf(target) > 0) return
    const start = Math.max(min, this.#resendStart(target, missingFrom))
    if (start < from) lane.resendFrom = start
  }

  /** A group that was removed and added again has received nothing yet, but its predecessor passed everything on. */
  #resendStart(target: string, missingFrom: number): number {
    const { brokerGroups, outboxTable } = this.#deps
    return missingFrom === 0 && (brokerGroups.get(target)?.generation ?? 0) > 0
      ? outboxTable.shipped(target)
      : missingFrom
  }

  #send(target: string, batch: { from: number | undefined; rerouted: number[]; body: Buffer }) {
    const { otherGroups, identity, replica } = this.#deps
    const request = { brokerName: identity.brokerName, logId: replica.clusterId ?? '', ...batch }
    return otherGroups.call(target, outboxOperations.receiveHandOver, request)
  }

  async #shipAll(target: string, lane: Lane): Promise<void> {
    try {
      while (this.#task.isActive && this.backlogOf(target) > 0) {
        lane.error = await this.#ship(target, lane)
        if (lane.error !== undefined) throw busy(lane.error, 'remote')
        this.#task.succeeded(target)
      }
    } catch (error) {
      lane.error = errorMessage(error)
      throw error
    }
  }

  /** Ships one batch. Resolves with the reason if the rest must wait. */
  async #ship(target: string, lane: Lane): Promise<string | undefined> {
    const { messageHomes, proposals, outboxTable, brokerGroups } = this.#deps
    const isRemoved = (): boolean => brokerGroups.get(target)?.state === 'removed'
    if (isRemoved()) lane.resendFrom = undefined
    const { from } = this.#range(target)
    const { slices, nextQueueOffset } = await this.#read(target, from, BATCH_MESSAGES)
    const body = Buffer.concat(slices)
    const envelopes = envelopesOf(body)
    if (envelopes.length > 0 && isRemoved()) return this.#takeBack(target, envelopes)
    const rerouted = envelopes.flatMap(({ message, position }) =>
      messageHomes.homeOf(message) === target ? [] : [position[1]],
    )
    // What is sent again is not checked again, because the log may no longer have all that the target lacks.
    const isResending = lane.resendFrom !== undefined
    const { accepted, missingFrom } =
      envelopes.length === 0
        ? { accepted: 0, missingFrom: undefined }
        : await this.#send(target, { from: isResending ? undefined : from, rerouted, body })
    if (missingFrom !== undefined) {
      lane.resendFrom = this.#resendStart(target, missingFrom)
      return undefined
    }
    const next = envelopes[accepted]?.position[1] ?? nextQueueOffset
    const isNew = next > Math.max(from, outboxTable.shipped(target))
    if (isResending) lane.resendFrom = isNew || next >= this.#range(target).end ? undefined : next
    if (isNew) await proposals.command(outboxCommands.shipped({ target, next }))
    this.shippedCount += accepted
    return next > from && accepted === envelopes.length ? undefined : `${target} does not accept the next message yet`
  }

  /** Empties the outbox of a group that was removed, by storing each message wherever it belongs now. */
  async #takeBack(target: string, envelopes: readonly Envelope[]): Promise<string | undefined> {
    const { messageHomes, proposals, outboxTable } = this.#deps
    const pending = envelopes.filter(({ position }) => position[1] >= outboxTable.shipped(target))
    const homeless = pending.findIndex(({ message }) => messageHomes.homeOf(message) === target)
    const taken = homeless < 0 ? pending : pending.slice(0, homeless)
    const last = taken.at(-1)
    if (last === undefined) return `${target} was removed, and one of its queues has no new home`
    const takeBacks = this.#takeBacks.require()
    if (takeBacks.isPending(target)) return 'earlier messages are waiting for the log'
    const next = last.position[1] + 1
    const drafts = taken.flatMap(({ message }) => messageHomes.place(message) ?? [])
    const store = (): Promise<unknown> => proposals.commandWithRecords(outboxCommands.shipped({ target, next }), drafts)
    await takeBacks.run(target, () => outboxTable.shipped(target) >= next, store)
    return undefined
  }
}
