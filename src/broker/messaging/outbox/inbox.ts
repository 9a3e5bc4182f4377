/**
 * Stores the messages that another broker group hands over. The same log entry records their position in the sender's
 * outbox, so a repeated batch is recognized and each message is stored once.
 */
import { realDestination } from '../../../message/real-destination.ts'
import type { RecordDraft } from '../../../message/record.ts'
import { isRetryTopic, SystemTopic } from '../../../message/topic-name.ts'
import type { RequestOf } from '../../foundation/api/operation.ts'
import { busy } from '../../foundation/common/errors.ts'
import { BROKER_OWNER } from '../../foundation/limits/owner.ts'
import { type Envelope, envelopesOf, isAfter } from './envelope.ts'
import { OneProposalEach } from './one-proposal-each.ts'
import type { outboxOperations } from './operations.ts'
import type { OutboxDeps } from './outbox.ts'
import { outboxCommands } from './table.ts'
import { popOriginOf } from '../../../message/pop-retries.ts'
import type { Leading } from '../../foundation/tasks/terms.ts'

export class Inbox {
  /** The messages that this node has stored or passed on since it started. */
  receivedCount = 0
  readonly #deps: OutboxDeps
  readonly #proposals: Leading<OneProposalEach>

  constructor(deps: OutboxDeps) {
    this.#deps = deps
    this.#proposals = deps.terms.local(() => new OneProposalEach())
  }

  async receive(
    request: RequestOf<typeof outboxOperations.receiveHandOver>,
  ): Promise<{ accepted: number; missingFrom?: number }> {
    const { outboxTable, messageHomes, proposals, stats, identity } = this.#deps
    const source = `${request.brokerName} ${request.logId}`
    const envelopes = envelopesOf(request.body)
    const isNew = ({ position }: Envelope): boolean => isAfter(position, outboxTable.received(source))
    await this.#createRetryTopics(envelopes.filter(isNew))

    const inFlight = this.#proposals.require()
    if (inFlight.isPending(source)) {
      throw busy(`earlier messages of ${request.brokerName} are waiting for the log`, 'pendingRequests')
    }
    const expected = outboxTable.expected(request.brokerName, source)
    if (expected < (request.from ?? 0)) return { accepted: 0, missingFrom: expected }
    const rerouted = new Set(request.rerouted)
    // During a move, the source and the target may each consider the other to be the home of the queue. The message
    // then waits in the sender's outbox, because handing it back would let later messages overtake it.
    const mustWait = ({ message, position }: Envelope): boolean =>
      this.#deps.queueLocations.succession?.isClosed() === true ||
      (messageHomes.homeOf(message) === request.brokerName && !rerouted.has(position[1]))
    const waiting = envelopes.findIndex((one) => isNew(one) && mustWait(one))
    const accepted = waiting < 0 ? envelopes : envelopes.slice(0, waiting)
    const added = accepted.filter(isNew)
    const last = added.at(-1)
    if (last !== undefined) {
      // Offsets in the log of the source mean nothing here.
      const own = { storeHost: identity.storeHost, preparedTransactionOffset: 0 }
      const drafts = added.flatMap(({ message }) => messageHomes.place({ ...message, ...own }) ?? [])
      const store = (): Promise<unknown> =>
        proposals.commandWithRecords(outboxCommands.received(source, last.position), drafts)
      await inFlight.run(source, () => !isNew(last), store)
      stats.delivered(drafts)
      this.receivedCount += added.length
    }
    await this.#awaitSlaves()
    return { accepted: accepted.length }
  }

  /**
   * Creates the retry topics that the messages need. A retry topic is created on demand, so this group may not have it
   * yet.
   */
  async #createRetryTopics(envelopes: readonly Envelope[]): Promise<void> {
    const { autoCreate, topics, messageHomes } = this.#deps
    const queueCounts = new Map<string, number>()
    for (const { message } of envelopes) {
      const { topic, queueId } = destinationOf(message)
      if (!isRetryTopic(topic) || messageHomes.homeOf(message) !== undefined) continue
      const popped = popOriginOf(message)?.topic
      if (popped === undefined || topics.has(popped)) {
        queueCounts.set(topic, Math.max(queueId + 1, queueCounts.get(topic) ?? 0))
      }
    }
    for (const [topic, count] of queueCounts) await autoCreate.topicWithQueues(topic, count, BROKER_OWNER)
  }

  /** The source discards its copy after the response, so a SYNC_MASTER must first have a second one. */
  async #awaitSlaves(): Promise<void> {
    const { slaveAcks, machine } = this.#deps
    if (slaveAcks === undefined) return
    const result = await new Promise((resolve) => slaveAcks.confirm(machine.appliedIndex, resolve))
    if (result !== 'replicated') throw busy('no slave has replicated the messages; check the slaves', 'remote')
  }
}

const destinationOf = (message: RecordDraft): Pick<RecordDraft, 'topic' | 'queueId'> =>
  (message.topic === SystemTopic.timer ? realDestination(message) : undefined) ?? message
