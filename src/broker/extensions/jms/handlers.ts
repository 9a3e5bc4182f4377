/** The operations on JMS destinations, their subscriptions and their transactions. */
import { compileSelector } from '../../../filter/jms-selector.ts'
import { MESSAGE_TYPE, Perm } from '../../../domain/topic-flags.ts'
import { draftLength } from '../../../message/batch-draft.ts'
import {
  isRetryTopic,
  isSystemTopic,
  retryTopic,
  SystemTopic,
  topicNameError,
  isTemporaryTopic,
} from '../../../message/topic-name.ts'
import { pollDeadline, type RequestContext } from '../../foundation/api/context.ts'
import { DEFERRED } from '../../foundation/api/operation.ts'
import { onTopic } from '../../foundation/api/permissions.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import type { LongPolls } from '../../messaging/delivery/long-polls.ts'
import { withAuthorizedOrigin } from '../../messaging/produce/returned-messages.ts'
import { type JmsHandlers, jmsOperations } from './operations.ts'
import { SubscriptionDefinition, TRANSACTION_BYTES_MAX, type TransactionRequest } from './shapes.ts'
import type { SendRequest } from '../../foundation/api/shapes.ts'
import { scopedName } from '../../foundation/auth/scoped-name.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { chargedTo } from '../../foundation/common/ports.ts'
import type { OffsetInheritance } from '../../messaging/consume/offset-inheritance.ts'
import { isReadable, type TopicConfig, topicConfig } from '../../foundation/metadata/topics.ts'
import { bornHost } from '../../messaging/produce/born-host.ts'
import type { PreparedSend } from '../../messaging/produce/prepared-send.ts'
import type { WritePath } from '../../messaging/produce/write-path.ts'
import { whileClaimed } from '../../foundation/replication/claims.ts'
import type { DestinationServices } from './destination-services.ts'
import { type Conflict, type ConnectionLease, destinationCommands } from './destinations-table.ts'
import { groupOf, homeOfSend } from './names.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'
import type { Placements } from '../protocol-state/placements.ts'
import { assert } from '../../../lib/assert.ts'
import type { MessageHomes } from '../../messaging/outbox/homes.ts'

export interface DestinationHandlersDeps extends Foundation {
  readonly destinations: DestinationServices
  readonly writePath: WritePath
  readonly polls: LongPolls
  readonly inheritance: OffsetInheritance
  readonly placements: Placements
  readonly messageHomes: MessageHomes
}

const asSingle = (send: SendRequest): SendRequest => ({ ...send, isBatch: false, sysFlag: 0 })
const leaseEnded = (): Error => brokerError('BROKER_CONSUMER_OFFLINE', 'the lease of the connection has expired')
const noTopic = (topic: string): Error => brokerError('BROKER_TOPIC_NOT_EXIST', `topic ${topic} does not exist`)

/** Limits the consumers of a connection, because a single entry closes all of them. */
const LEASE_CONSUMERS_MAX = 8_192

const isForHolder = ({ atHolder }: { readonly atHolder?: boolean | undefined }): boolean => atHolder === true
const isTemporary = ({ topic }: { readonly topic: string }): boolean => isTemporaryTopic(topic)

function checkDestinationName(topic: string): void {
  const problem = topicNameError(topic)
  if (problem !== undefined) throw brokerError('BROKER_INVALID_PARAMETER', problem)
  if (isSystemTopic(topic) || isRetryTopic(topic)) {
    throw brokerError('BROKER_NO_PERMISSION', `${topic} is a system topic and cannot be a destination`)
  }
}

export function destinationHandlers(deps: DestinationHandlersDeps) {
  const { destinations, topics, proposals, writePath, leadership, placements, clock } = deps
  const { table, leases, dispatcher, claims } = destinations
  const { validator } = writePath

  const handlers = {
    openDestination: async ({ topic, toSend }, context) => {
      const { writeQueueNums, attributes } = await existingOrCreated(topic, ownerOf(context))
      if (!toSend) checkBrowser(topic, context)
      return {
        brokerName: deps.options.brokerName,
        writeQueueNums,
        hasPriorities: attributes[MESSAGE_TYPE] === 'PRIORITY',
      }
    },

    openLease: async ({ lease: id, clientId: requested, replaces, durationMs, waitedMs }, context) => {
      const { username } = context.principal
      const clientId = requested && scoped(requested, context)
      await leadership.readBarrier()
      const existing = table.leases.get(id)
      if (existing !== undefined) {
        // After a move, the lease exists in both groups. The copy that the connection has not renewed may be expiring
        // at this moment.
        if (leases.isClosing(id)) throw brokerError('BROKER_BUSY', 'an earlier copy of the lease is being closed')
        return leases.renew(existing)
      }
      const other = table.leaseOfClient(clientId)
      if (other !== undefined) {
        if (replaces && other.username === username) await leases.closeLease(other.id)
        else throw inUse(`the client id ${JSON.stringify(requested)}`, other.id, waitedMs)
      }
      const lease = { id, username, clientId, durationMs, commits: {} }
      if (!(await proposals.command(chargedTo(ownerOf(context), destinationCommands.openLease(lease))))) {
        throw brokerError('BROKER_BUSY', 'another connection has just taken the client id')
      }
    },

    renewLease: async ({ lease }, context) => {
      await leases.renew(await leaseOf(lease, context))
    },

    closeLease: async ({ lease }) => {
      if (!table.leases.has(lease)) await leadership.readBarrier()
      if (!table.leases.has(lease)) return
      const owned = table.temporariesByLease.get(lease)
      await leases.closeLease(lease)
      // Failures are ignored, because the periodic clean-up deletes the temporary topics that remain.
      await Promise.allSettled(owned.map((topic) => destinations.deleteTemporary(topic)))
    },

    createTemporary: async ({ lease, topic }, context) => {
      if (!isTemporaryTopic(topic) || topicNameError(topic) !== undefined) {
        throw brokerError('BROKER_INVALID_PARAMETER', `${topic} is not the name of a temporary topic`)
      }
      await leaseOf(lease, context)
      if (topics.has(topic) && !table.temporaries.has(topic)) {
        throw brokerError('BROKER_ILLEGAL_OPERATION', `topic ${topic} already exists`)
      }
      await proposals.command(chargedTo(ownerOf(context), destinationCommands.setTemporary({ topic, lease })))
      if (table.temporaries.get(topic) !== lease) throw leaseEnded()
      await deps.autoCreate.topic(topicConfig(topic, { readQueueNums: 1, writeQueueNums: 1 }), ownerOf(context))
    },

    deleteTemporary: async ({ lease, topic }, context) => {
      await leaseOf(lease, context)
      if (table.temporaries.get(topic) === lease) await destinations.deleteTemporary(topic)
    },

    openConsumer: async ({ lease, consumer: id, definition: requested, waitedMs, sinceMs }, context) => {
      const { topic, kind, selector, name } = requested
      const definition = kind === 'queue' ? requested : { ...requested, name: scoped(name, context) }
      if (!SubscriptionDefinition(definition)) {
        throw brokerError(
          'BROKER_INVALID_PARAMETER',
          'the subscription name is too long together with the user name; use a shorter name',
        )
      }
      compileSelector(selector)
      // Check the lease first, so that a request without a valid one cannot create the topic.
      if (!topics.has(topic)) await leaseOf(lease, context)
      const { readQueueNums } = await existingOrCreated(topic, ownerOf(context))
      // A new subscription must start after every send that has been acknowledged, so this node must have applied them
      // all.
      await leadership.readBarrier()
      const starts: number[] = []
      const count = kind === 'queue' ? 0 : readQueueNums
      for (let queueId = 0; queueId < count; queueId++) {
        if (kind === 'durable' && (await deps.inheritance.isUndecided(topic, queueId))) starts.push(0)
        else {
          starts.push(
            sinceMs === undefined
              ? (deps.store.queueBounds(topic, queueId)?.max ?? 0)
              : await deps.store.queueOffsetByTime(topic, queueId, sinceMs, 'lower'),
          )
        }
      }
      await leaseOf(lease, context)
      if (table.consumers.has(id)) return
      if (table.consumersByLease.count(lease) >= LEASE_CONSUMERS_MAX) {
        throw brokerError(
          'BROKER_LIMIT_EXCEEDED',
          `a connection may have ${LEASE_CONSUMERS_MAX} consumers; close one or use another`,
        )
      }
      const group = groupOf(definition)
      checkReadable(topic, group)
      const existing = table.subscriptions.get(group)
      if (existing !== undefined) {
        deps.authorizer.check(jmsOperations.deleteSubscription, context, { name, topic: existing.topic })
      }
      const conflict = table.conflictOf({ lease, definition })
      if (conflict !== undefined) throw conflictError(conflict, topic, waitedMs)
      if (
        (await proposals.command(
          chargedTo(ownerOf(context), destinationCommands.openConsumer({ id, lease, definition, starts })),
        )) !== undefined
      ) {
        throw brokerError('BROKER_BUSY', `the subscription changed in the meantime; subscribe to ${topic} again`)
      }
    },

    closeConsumer: async ({ consumer }) => {
      if (!table.consumers.has(consumer)) await leadership.readBarrier()
      if (table.consumers.has(consumer)) await leases.closeConsumer(consumer)
    },

    async findSubscription({ name }, context) {
      await leadership.readBarrier()
      const found = table.subscriptions.get(durableGroup(name, context))
      if (found !== undefined) {
        deps.authorizer.check(jmsOperations.deleteSubscription, context, { name, topic: found.topic })
      }
      return found && { ...found, name }
    },

    async deleteSubscription({ name, topic }, context) {
      await leadership.readBarrier()
      const group = durableGroup(name, context)
      if (table.subscriptions.get(group)?.topic !== topic) return
      if (!(await proposals.command(chargedTo(ownerOf(context), destinationCommands.deleteSubscription({ group }))))) {
        throw brokerError(
          'BROKER_ILLEGAL_OPERATION',
          'the subscription cannot be deleted while it has consumers; close them first',
        )
      }
    },

    awaitDeliveries({ consumer: id, topic, received, waitMs }, context, done) {
      const deadlineMs = pollDeadline(context, waitMs, clock.monotonicMs())
      const resume = (mayWait: boolean): void => {
        if (!leadership.isReady) return done(brokerError('BROKER_NOT_LEADER', 'this node stepped down'))
        const refusal = isTemporaryTopic(topic) ? placements.refusal('jms', 'read') : undefined
        if (refusal !== undefined) return done(refusal)
        const consumer = table.consumers.get(id)
        // If the consumer is missing or has lost a response, tell the caller to take. `takeDeliveries` then reports the
        // missing consumer, or releases the messages of the lost response.
        if (consumer?.delivered !== received || table.subscriptions.get(consumer.group)?.topic !== topic) {
          return done(undefined, true)
        }
        const { group } = consumer
        const turnMs = dispatcher.delayMs(consumer, topic)
        const delayMs = turnMs === 0 ? deps.deliveryThrottle.delay(group) : turnMs
        if (delayMs === 0) return done(undefined, true)
        const retryAtMs = delayMs && clock.monotonicMs() + delayMs
        const waiter = { topics: [topic, retryTopic(group)], group, retryAtMs, isNotification: true }
        if (context.session.closed) return done(undefined, false)
        if (mayWait && deps.polls.hold({ deadlineMs, resume, ...waiter }, context)) return
        dispatcher.expect(consumer)
        done(undefined, false)
      }
      resume(true)
      return DEFERRED
    },

    takeDeliveries: async (request, context) => {
      const { topic } = request
      if (!table.consumers.has(request.consumer)) await leadership.readBarrier()
      const consumer = table.consumers.get(request.consumer)
      const subscription = consumer && table.subscriptions.get(consumer.group)
      if (consumer === undefined || subscription?.topic !== topic) {
        throw brokerError('BROKER_NOT_FOUND', `the subscription to ${topic} has been deleted`)
      }
      checkReadable(topic, consumer.group)
      const grant = deps.deliveryThrottle.grant(consumer.group, request.maxCount)
      const limited = { ...request, maxCount: grant?.messages ?? request.maxCount }
      const result = await dispatcher
        .take(consumer, subscription, limited, ownerOf(context), grant?.bytes)
        .catch((error: unknown) => {
          grant?.settle()
          throw error
        })
      const slices = result.messages.map(({ record }) => record)
      const bytes = slices.reduce((sum, { length }) => sum + length, 0)
      if (bytes > 0) deps.stats.got(topic, consumer.group, { count: slices.length, bytes, slices }, context)
      grant?.settle({ count: slices.length, bytes })
      // If the delivery quota is used up, `hasMore` is false, so that the consumer waits in `awaitDeliveries` instead
      // of taking again.
      return grant?.messages === 0 ? { ...result, hasMore: false } : result
    },

    settleDeliveries: async ({ settlements }, context) => {
      await proposals.command(chargedTo(ownerOf(context), destinationCommands.settle({ settlements })))
    },

    browseQueue: async ({ topic, selector, positions, maxCount }, context) => {
      await leadership.readBarrier()
      checkReadable(topic, groupOf({ kind: 'queue', topic, name: '' }))
      checkBrowser(topic, context)
      return dispatcher.browse(topic, selector, positions, maxCount)
    },

    commitTransaction: async (request, context) => {
      const { lease, slot, sequence, sends, settlements } = request
      await leaseOf(lease, context)
      if (isCommitted(request)) return repeatedCommit(request)
      const local = routed(request).flatMap(({ send, home }) => (home === undefined ? [send] : []))
      const unresolved = local.filter((send) => validator.existingTopic(send) === undefined)
      if (unresolved.length > 0) for (const send of local) await validator.preview(asSingle(send))
      for (const send of unresolved) await validator.resolveTopic(asSingle(send), ownerOf(context))
      if (sends.length > 0 && writePath.throttle.isActive) {
        await writePath.throttle.awaitCredit(
          context,
          sends.map(({ topic }) => topic),
        )
      }
      if (!claims.has(claimOf(request)) && !holdsAll(request)) await leadership.readBarrier()
      // Nothing is awaited between these checks and the proposal, because applying the entry stores its records
      // unconditionally.
      if (isCommitted(request)) return repeatedCommit(request)
      if (claims.has(claimOf(request))) {
        throw brokerError('BROKER_OUTCOME_UNKNOWN', 'an earlier attempt to commit is still in flight')
      }
      if (!table.leases.has(lease) || leases.isClosing(lease)) throw leaseEnded()
      if (!holdsAll(request)) {
        throw brokerError('BROKER_ILLEGAL_OPERATION', 'a message of the transaction no longer belongs to its consumer')
      }
      const write = {
        requester: context,
        sends: prepareSends(request, context),
        command: chargedTo(ownerOf(context), destinationCommands.commit({ lease, slot, sequence, settlements })),
      }
      const { status } = await whileClaimed(claims, [claimOf(request)], () => writePath.writeAsync(write))
      return { status }
    },
  } satisfies Partial<JmsHandlers>

  return {
    ...handlers,
    openDestination: placed('changing', handlers.openDestination, (one) => isForHolder(one) || isTemporary(one)),
    openLease: placed('changing', handlers.openLease, isForHolder),
    renewLease: placed('reading', handlers.renewLease, isForHolder),
    closeLease: placed('changing', handlers.closeLease, isForHolder),
    createTemporary: placed('changing', handlers.createTemporary, () => true),
    deleteTemporary: placed('changing', handlers.deleteTemporary, () => true),
    openConsumer: placed('changing', handlers.openConsumer, ({ definition }) => isTemporary(definition)),
    closeConsumer: placed('changing', handlers.closeConsumer, isForHolder),
    takeDeliveries: placed('changing', handlers.takeDeliveries, isTemporary),
    settleDeliveries: placed('changing', handlers.settleDeliveries, ({ settlements }) => settlements.some(isTemporary)),
    browseQueue: placed('reading', handlers.browseQueue, isTemporary),
    commitTransaction: placed(
      'changing',
      handlers.commitTransaction,
      (request) =>
        isForHolder(request) ||
        request.settlements.some(isTemporary) ||
        request.sends.some((send) => isTemporary(send) && placements.homeOf(send.topic) === undefined),
    ),
  } satisfies Partial<JmsHandlers>

  /**
   * Wraps a handler so that the requests for which `needsState` holds, those about client ids and temporary
   * destinations, are served only by the group that holds the JMS state.
   */
  function placed<Request, Result>(
    access: 'reading' | 'changing',
    handler: (request: Request, context: RequestContext) => Promise<Result>,
    needsState: (request: NoInfer<Request>) => boolean,
  ): typeof handler {
    return (request, context) =>
      needsState(request) ? placements[access]('jms', () => handler(request, context)) : handler(request, context)
  }

  function scoped(name: string, context: RequestContext): string {
    return scopedName(deps.authorizer.scopeOf(context), name)
  }

  function durableGroup(name: string, context: RequestContext): string {
    return groupOf({ kind: 'durable', topic: '', name: scoped(name, context) })
  }

  async function repeatedCommit({ sends }: TransactionRequest) {
    return { status: sends.length === 0 ? 'stored' : await writePath.confirmApplied() } as const
  }

  function isCommitted({ lease, slot, sequence }: TransactionRequest): boolean {
    const { commits, movedCommits } = table.leases.get(lease) ?? {}
    return sequence <= Math.max(commits?.[slot] ?? 0, movedCommits?.[slot] ?? 0)
  }

  /**
   * The key under which a commit in flight is claimed: the slot and its last applied sequence. A later transaction of
   * the slot gets the same key, and so cannot start while the commit is in flight or its outcome is unknown. Applying
   * the commit changes the key.
   */
  function claimOf({ lease, slot }: TransactionRequest): string {
    return `${lease}/${slot}/${table.leases.get(lease)?.commits[slot] ?? 0}`
  }

  function holdsAll({ lease, settlements }: TransactionRequest): boolean {
    return settlements.every((settlement) => {
      const consumer = table.consumers.get(settlement.consumer)
      if (consumer?.lease !== lease || leases.isClosing(consumer.id)) return false
      const pending = table.backlogs.pending(consumer.group, settlement)
      return pending?.holder === consumer.id && pending.attempt === settlement.attempt
    })
  }

  /** The sends of a transaction, each with the other group that must store it, if any. */
  function routed({ sends, routes = [] }: TransactionRequest) {
    const { brokerName } = deps.options
    const byTopic = new Map(routes.map((route) => [route.topic, route]))
    return sends.map((send) => {
      const { brokerNames = [brokerName], queueCount = 1 } = byTopic.get(send.topic) ?? {}
      const bound = homeOfSend(send, brokerNames)
      if (bound !== undefined) {
        return { send: { ...send, queueId: 0 }, home: bound === brokerName ? undefined : bound, queueCount }
      }
      const position = brokerNames.indexOf(brokerName)
      const home = placements.homeOf(send.topic) ?? (position < 0 ? brokerNames[0] : undefined)
      return { send: position > 0 ? { ...send, queueId: 0 } : send, home, queueCount }
    })
  }

  function prepareSends(request: TransactionRequest, context: RequestContext): PreparedSend[] {
    const { session } = context
    const prepared = routed(request).map(({ send: received, home, queueCount }) => {
      const send = withAuthorizedOrigin(received, context, deps.authorizer)
      if (home !== undefined) {
        checkDestinationName(send.topic)
        // A message for an unknown or removed group would stay in the outbox forever.
        if ((deps.brokerGroups.get(home)?.state ?? 'removed') === 'removed') {
          throw brokerError(
            'BROKER_ILLEGAL_OPERATION',
            `${send.topic} is in ${home}, which is not a broker group of this cluster`,
          )
        }
        const config = topicConfig(send.topic, { readQueueNums: queueCount, writeQueueNums: queueCount })
        const { draft, ...rest } = validator.prepare(asSingle(send), bornHost(session), config)
        assert(!('batch' in draft), 'a single send is not a batch')
        return { ...rest, topic: topics.get(send.topic), timerMs: 0, draft: deps.messageHomes.handTo(home, draft) }
      }
      const topic = validator.existingTopic(send)
      if (topic === undefined) throw noTopic(send.topic)
      return validator.prepare(asSingle(send), bornHost(session), topic)
    })
    // The limit is doubled to leave room for the record headers and the properties that the broker adds.
    if (prepared.reduce((sum, { draft }) => sum + draftLength(draft), 0) <= 2 * TRANSACTION_BYTES_MAX) return prepared
    throw brokerError(
      'BROKER_MESSAGE_ILLEGAL',
      `a transaction may send at most ${TRANSACTION_BYTES_MAX} bytes; commit more often`,
    )
  }

  async function leaseOf(id: string, { principal }: RequestContext): Promise<ConnectionLease> {
    // A deposed leader does not know the leases that its successor opened.
    if (!table.leases.has(id)) await leadership.readBarrier()
    const lease = table.leases.get(id)
    if (lease?.username !== principal.username) throw leaseEnded()
    return lease
  }

  async function existingOrCreated(topic: string, owner: string): Promise<TopicConfig> {
    checkDestinationName(topic)
    if (!topics.has(topic)) await leadership.readBarrier()
    if (isTemporaryTopic(topic) && (table.temporaries.get(topic) ?? '') === '') throw noTopic(topic)
    if (!topics.has(topic) && deps.cluster.ownState === 'draining') {
      throw brokerError(
        'BROKER_NOT_HOLDER',
        `${deps.options.brokerName} is draining, so ${topic} must be created in its successor`,
      )
    }
    // The topic is created with one queue, which keeps its messages in order.
    const template = { defaultTopic: SystemTopic.autoCreate, queueNums: 1, sysFlag: 0 }
    const config = await deps.autoCreate.topicOfSend({ topic, ...template }, owner)
    if (config !== undefined) return config
    throw brokerError(
      'BROKER_TOPIC_NOT_EXIST',
      `topic ${topic} does not exist, and autoCreateTopicEnable is false; create the topic first`,
    )
  }

  /**
   * The user who created a temporary topic may always browse it. Any other user needs the `Sub` permission on the
   * topic, as with other protocols.
   */
  function checkBrowser(topic: string, context: RequestContext): void {
    if (!isTemporaryTopic(topic)) return
    const creator = table.leases.get(table.temporaries.get(topic) ?? '')?.username
    if (creator !== context.principal.username) {
      deps.authorizer.require(jmsOperations.browseQueue, context, onTopic(topic, 'Sub'))
    }
  }

  function checkReadable(topic: string, group: string): void {
    const config = topics.get(topic)
    if (config === undefined) throw noTopic(topic)
    const isDisabled = deps.groups.get(group)?.consumeEnable === false || deps.forbidden.isReadForbidden(group, topic)
    if (isDisabled || !isReadable(config) || (deps.options.brokerPermission & Perm.read) === 0) {
      throw brokerError('BROKER_NO_PERMISSION', `reading topic ${topic} is disabled for the group ${group}`)
    }
  }

  /**
   * The conflicting lease may belong to the same client, whose earlier connection was on a failed node. The error is
   * therefore retriable until that lease is renewed, which shows that its connection is alive.
   */
  function inUse(what: string, holder: string, waitedMs: number): Error {
    const code = leases.wasRenewedWithin(holder, waitedMs) ? 'BROKER_ILLEGAL_OPERATION' : 'BROKER_BUSY'
    return brokerError(code, `${what} is in use`)
  }

  function conflictError(conflict: Conflict, topic: string, waitedMs: number): Error {
    if (conflict.reason === 'inUse') return inUse('the subscription', conflict.holder, waitedMs)
    if (conflict.reason === 'noLease') return leaseEnded()
    if (conflict.reason === 'noTopic') return noTopic(topic)
    return conflict.reason === 'otherSharing'
      ? brokerError('BROKER_ILLEGAL_OPERATION', 'a shared and an unshared subscription cannot have the same name')
      : brokerError('BROKER_NO_PERMISSION', `only the connection that created ${topic} may consume from it`)
  }
}
