/** Commits a JMS transaction: its sends and its settlements share one entry. */
import { draftLength } from '../../../message/batch-draft.ts'
import type { RequestContext } from '../../foundation/api/context.ts'
import { withAuthorizedOrigin } from '../../messaging/produce/returned-messages.ts'
import type { JmsHandlers } from './operations.ts'
import { TRANSACTION_BYTES_MAX, type TransactionRequest } from './shapes.ts'
import type { SendRequest } from '../../foundation/api/shapes.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { chargedTo } from '../../foundation/common/ports.ts'
import { topicConfig } from '../../foundation/metadata/topics.ts'
import { bornHost } from '../../messaging/produce/born-host.ts'
import type { PreparedSend } from '../../messaging/produce/prepared-send.ts'
import { whileClaimed } from '../../foundation/replication/claims.ts'
import { destinationCommands } from './destinations-table.ts'
import { homeOfSend } from './names.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'
import { assert } from '../../../lib/assert.ts'
import { checkDestinationName, type DestinationHandlersDeps, leaseEnded, leaseOf, noTopic } from './checks.ts'

const asSingle = (send: SendRequest): SendRequest => ({ ...send, isBatch: false, sysFlag: 0 })

export function commitHandler(deps: DestinationHandlersDeps) {
  const { destinations, jmsTable: table, writePath, leadership } = deps
  return {
    commitTransaction: async (request, context) => {
      const { lease, slot, sequence, sends, settlements } = request
      await leaseOf(deps, lease, context)
      if (isCommitted(deps, request)) return repeatedCommit(deps, request)
      const local = routed(deps, request).flatMap(({ send, home }) => (home === undefined ? [send] : []))
      const unresolved = local.filter((send) => writePath.validator.existingTopic(send) === undefined)
      if (unresolved.length > 0) for (const send of local) await writePath.validator.preview(asSingle(send))
      for (const send of unresolved) await writePath.validator.resolveTopic(asSingle(send), ownerOf(context))
      if (sends.length > 0 && writePath.throttle.isActive) {
        await writePath.throttle.awaitCredit(
          context,
          sends.map(({ topic }) => topic),
        )
      }
      if (!destinations.require().claims.has(claimOf(deps, request)) && !holdsAll(deps, request)) {
        await leadership.readBarrier()
      }
      // Nothing is awaited between these checks and the proposal, because applying the entry stores its records
      // unconditionally.
      if (isCommitted(deps, request)) return repeatedCommit(deps, request)
      const { claims, leases } = destinations.require()
      if (claims.has(claimOf(deps, request))) {
        throw brokerError('BROKER_OUTCOME_UNKNOWN', 'an earlier attempt to commit is still in flight')
      }
      if (!table.leases.has(lease) || leases.isClosing(lease)) throw leaseEnded()
      if (!holdsAll(deps, request)) {
        throw brokerError('BROKER_ILLEGAL_OPERATION', 'a message of the transaction no longer belongs to its consumer')
      }
      const write = {
        requester: context,
        sends: prepareSends(deps, request, context),
        command: chargedTo(ownerOf(context), destinationCommands.commit({ lease, slot, sequence, settlements })),
      }
      const { status } = await whileClaimed(claims, [claimOf(deps, request)], () => writePath.writeAsync(write))
      return { status }
    },
  } satisfies Partial<JmsHandlers>
}

async function repeatedCommit({ writePath }: DestinationHandlersDeps, { sends }: TransactionRequest) {
  return { status: sends.length === 0 ? 'stored' : await writePath.confirmApplied() } as const
}

function isCommitted(deps: DestinationHandlersDeps, { lease, slot, sequence }: TransactionRequest): boolean {
  const { jmsTable: table } = deps
  const { commits, movedCommits } = table.leases.get(lease) ?? {}
  return sequence <= Math.max(commits?.[slot] ?? 0, movedCommits?.[slot] ?? 0)
}

/**
 * The key under which a commit in flight is claimed: the slot and its last applied sequence. A later transaction of
 * the slot gets the same key, and so cannot start while the commit is in flight or its outcome is unknown. Applying
 * the commit changes the key.
 */
function claimOf({ jmsTable: table }: DestinationHandlersDeps, { lease, slot }: TransactionRequest): string {
  return `${lease}/${slot}/${table.leases.get(lease)?.commits[slot] ?? 0}`
}

function holdsAll(deps: DestinationHandlersDeps, { lease, settlements }: TransactionRequest): boolean {
  const { destinations, jmsTable: table } = deps
  return settlements.every((settlement) => {
    const consumer = table.consumers.get(settlement.consumer)
    if (consumer?.lease !== lease || destinations.require().leases.isClosing(consumer.id)) return false
    const pending = table.backlogs.pending(consumer.group, settlement)
    return pending?.holder === consumer.id && pending.attempt === settlement.attempt
  })
}

/** The sends of a transaction, each with the other group that must store it, if any. */
function routed(deps: DestinationHandlersDeps, { sends, routes = [] }: TransactionRequest) {
  const { placements } = deps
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

function prepareSends(
  deps: DestinationHandlersDeps,
  request: TransactionRequest,
  context: RequestContext,
): PreparedSend[] {
  const { topics, writePath } = deps
  const { session } = context
  const prepared = routed(deps, request).map(({ send: received, home, queueCount }) => {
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
      const { draft, ...rest } = writePath.validator.prepare(asSingle(send), bornHost(session), config)
      assert(!('batch' in draft), 'a single send is not a batch')
      return { ...rest, topic: topics.get(send.topic), timerMs: 0, draft: deps.messageHomes.handTo(home, draft) }
    }
    const topic = writePath.validator.existingTopic(send)
    if (topic === undefined) throw noTopic(send.topic)
    return writePath.validator.prepare(asSingle(send), bornHost(session), topic)
  })
  // The limit is doubled to leave room for the record headers and the properties that the broker adds.
  if (prepared.reduce((sum, { draft }) => sum + draftLength(draft), 0) <= 2 * TRANSACTION_BYTES_MAX) return prepared
  throw brokerError(
    'BROKER_MESSAGE_ILLEGAL',
    `a transaction may send at most ${TRANSACTION_BYTES_MAX} bytes; commit more often`,
  )
}
