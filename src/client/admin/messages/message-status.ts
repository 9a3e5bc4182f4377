/**
 * Asks all broker groups where a message is, and in which queues a consumer group is stuck. Needs RaftMQ brokers.
 */
import { clusterContracts } from '../../../domain/contracts/cluster.ts'
import type { Contract, RequestOf } from '../../../domain/contracts/contract.ts'
import { messageContracts } from '../../../domain/contracts/messages.ts'
import { isUnsupported } from '../base/change-clusters.ts'
import { PropertyName } from '../../../message/properties.ts'
import { type GroupStatus, type MessageStatus, STATUS_SKEW_MS } from '../../../message/status.ts'
import { isDlqTopic, isRetryTopic, isSendForbidden } from '../../../message/topic-name.ts'
import { retriedTopic } from '../../../message/pop-retries.ts'
import { call, operationRequest } from '../../core/broker-client.ts'
import { clientErrors } from '../../core/errors.ts'
import type { ReceivedMessage } from '../../core/received-message.ts'
import { type BrokerGroup, leaderOf } from '../../core/topic-route.ts'
import { missingGroups } from '../base/change-groups.ts'
import { type AdminConnection, isUnavailable } from '../base/connection.ts'
import { Messages } from './messages.ts'

export type StatusQuery = RequestOf<typeof messageContracts.getMessageStatus>

export interface StatusReport {
  /** Newest first. */
  readonly messages: readonly MessageStatus[]
  /** Older messages have the key too. */
  readonly hasMore: boolean
  /** A broker has given up its search, so messages may be missing. */
  readonly isCutShort: boolean
  /** The broker groups for which a node other than the leader has answered. */
  readonly stale: readonly string[]
  /** The broker groups that have not answered. */
  readonly unavailable: readonly string[]
}

/** Above the time after which a broker ends its search. */
const TIMEOUT_MS = 30_000
/** A message that has ended like this in one broker group may have been handed to another. */
const ENDED: ReadonlySet<MessageStatus['stage']> = new Set(['rolledBack', 'recalled', 'dropped', 'unknown'])

/**
 * @throws `CLIENT_NO_ROUTE` if the topic does not exist, and the errors of {@link AdminConnection} if no broker group
 * answers.
 */
export async function messageStatus(connection: AdminConnection, query: StatusQuery): Promise<StatusReport> {
  if (query.topic !== undefined) await connection.requireRoute(query.topic)
  const report = await statusByKey(connection, query)
  if (report.messages.length > 0) return report
  // Try the key as an offset message ID only now. A producer's ID has the same form, so the search by key comes first.
  const stored = await new Messages(connection).byId(query.key).catch(() => undefined)
  const topic = stored && originOf(stored)
  if (stored === undefined || (query.topic ?? topic) !== topic) return report
  return statusByKey(connection, { ...query, topic, key: stored.messageId })
}

/** The topic that a producer has sent the message to. */
export function originOf(message: ReceivedMessage): string {
  const stored = message.storedTopic
  const topic = (isSendForbidden(stored) ? message.property(PropertyName.REAL_TOPIC) : undefined) ?? stored
  const origin = isRetryTopic(topic) || isDlqTopic(topic) ? message.property(PropertyName.RETRY_TOPIC) : undefined
  return origin === undefined ? topic : retriedTopic(topic, origin)
}

async function statusByKey(connection: AdminConnection, query: StatusQuery): Promise<StatusReport> {
  const [brokers, missing] = await Promise.all([connection.brokers(), missingGroups(connection)])
  const stale = new Set<string>()
  const unavailable = new Set(missing)
  let failure: unknown
  const askEach = async <Input extends object, Result extends { readonly isStale: boolean }>(
    except: string | undefined,
    contract: Contract<Input, Result>,
    request: NoInfer<Input>,
  ): Promise<Result[]> => {
    const asked = brokers.filter(({ brokerName }) => brokerName !== except && !unavailable.has(brokerName))
    const results = asked.map(async (broker) => {
      try {
        const result = await askLeaderFirst(connection, broker, contract, request)
        if (result.isStale) stale.add(broker.brokerName)
        return [result]
      } catch (error) {
        if (!isUnavailable(error)) throw explained(error, broker)
        failure = error
        unavailable.add(broker.brokerName)
        return []
      }
    })
    return (await Promise.all(results)).flatMap((result) => result)
  }

  const answers = await askEach(undefined, messageContracts.getMessageStatus, query)
  if (answers.length === 0) throw failure ?? clientErrors.create('CLIENT_NO_LEADER', 'no broker group is registered')
  const hasId = ({ messageId }: MessageStatus): number => Number(messageId === query.key)
  const all = answers
    .flatMap(({ messages }) => messages)
    .sort((a, b) => hasId(b) - hasId(a) || b.storedAtMs - a.storedAtMs)
  const isContinued = (one: MessageStatus): boolean =>
    all.some(
      ({ messageId, topic, stage, storedAtMs }) =>
        messageId === one.messageId && topic === one.topic && (!ENDED.has(stage) || storedAtMs > one.storedAtMs),
    )
  const found = all.filter((one) => !ENDED.has(one.stage) || !isContinued(one))
  const messages: MessageStatus[] = []
  for (const message of found.slice(0, query.maxCount)) {
    // Ask the other broker groups for retries and dead letters of the message. An ordered consumer sends a message back
    // to any broker group, and so do other consumers if the original group does not respond.
    const { topic, messageId, storedAtMs: sinceMs, broker } = message
    const request = { topic, messageId, sinceMs, groups: message.groups.map(({ group }) => group) }
    const others = request.groups.length === 0 ? [] : await askEach(broker, messageContracts.getCopyStatus, request)
    const copies = others.flatMap(({ groups }) => groups)
    const isComplete = [...unavailable, ...stale].every((name) => name === broker)
    const groups = message.groups.map((own): GroupStatus => {
      const status = [own, ...copies.filter(({ group }) => group === own.group)].reduce(later)
      return isComplete || !isFinished(status.state)
        ? status
        : { group: own.group, state: 'unknown', reason: 'incomplete' }
    })
    messages.push({ ...message, groups })
  }
  return {
    messages,
    hasMore: found.length > messages.length || answers.some(({ hasMore }) => hasMore),
    isCutShort: answers.some(({ isCutShort }) => isCutShort),
    stale: [...stale].sort(),
    unavailable: [...unavailable].sort(),
  }
}

/** These states claim that no broker group has a later retry or dead letter. */
const isFinished = (state: GroupStatus['state']): boolean => state === 'consumed' || state === 'committed'

/** The clocks of two broker groups may differ, so a finished state wins only if it is clearly the later one. */
const rank = ({ state, reason, copiedAtMs = 0 }: GroupStatus): number =>
  reason === 'incomplete' ? Infinity : copiedAtMs - (isFinished(state) ? STATUS_SKEW_MS : 0)

const later = (a: GroupStatus, b: GroupStatus): GroupStatus => (rank(b) > rank(a) ? b : a)

/**
 * Asks the leader first, and then the other nodes. Any node answers from its own state, but such a stale answer is
 * returned only if no node answers as the leader.
 */
async function askLeaderFirst<Input extends object, Result extends { readonly isStale: boolean }>(
  connection: AdminConnection,
  broker: BrokerGroup,
  contract: Contract<Input, Result>,
  request: NoInfer<Input>,
): Promise<Result> {
  let stale: Result | undefined = undefined
  let failure: unknown = undefined
  for (const address of new Set(
    [leaderOf(broker) ?? [], ...broker.addresses.values(), broker.stableAddress ?? []].flat(),
  )) {
    try {
      // Send a cheap request first. A frozen node would otherwise use up the much longer timeout of the search.
      await connection.invoke(address, operationRequest(clusterContracts.listExpectedGroups.name, {}))
      const result = await call(connection.invoke, address, contract, request, { timeoutMs: TIMEOUT_MS })
      if (!result.isStale) return result
      stale ??= result
    } catch (error) {
      if (!isUnavailable(error)) throw error
      failure = error
    }
  }
  if (stale !== undefined) return stale
  throw failure ?? clientErrors.create('CLIENT_NO_LEADER', `${broker.brokerName} has no member`)
}

function explained(error: unknown, { brokerName }: BrokerGroup): unknown {
  if (!isUnsupported(error)) return error
  const problem = `${brokerName} cannot report the status of messages, which needs a RaftMQ broker`
  return clientErrors.create('CLIENT_REJECTED', problem, error)
}
