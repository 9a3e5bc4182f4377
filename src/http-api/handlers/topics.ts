import type { AdminConnection } from '../../client/admin/base/connection.ts'
import { planTopicCreation, planTopicUpdate, type TopicPlan } from '../../client/admin/topics/topic-changes.ts'
import { topicSettings } from '../../client/admin/topics/topic-configs.ts'
import { topicConsumers } from '../../client/admin/topics/topic-consumers.ts'
import { sleep } from '../../lib/clock.ts'
import type { Topic } from '../api/schemas.ts'
import { summarizeTopics, type TopicNumbers } from '../core/summaries.ts'
import { lagAgeOf, readTopic, recordedOfTopic } from '../core/traffic.ts'
import {
  type Context,
  detail,
  flattened,
  type Handlers,
  numbersOf,
  pageOfNames,
  requireConfirmation,
  sum,
} from './context.ts'
import { moveProgress } from '../../client/admin/topics/static-topics.ts'
import { type TopicStorage, topicStorage } from '../../client/admin/topics/topic-limits.ts'
import { kindOfTopic } from '../../client/admin/topics/topic-kinds.ts'

const GROUPS_WITH_LAG_MAX = 100
const ROUTE_WAITS = 40
const ROUTE_WAIT_MS = 50

export const topicHandlers = {
  async listTopics(input, context) {
    const { admin, connection } = context.client
    const kindOf = await topicKinds(connection)
    const { names, total } = await pageOfNames(input, context, {
      all: () => admin.topics(),
      isSystem: (topic) => kindOf(topic) !== 'user',
      verify: (topic) => admin.topicStats(topic),
    })
    const ofOne = async (topic: string): Promise<Partial<TopicNumbers>> => {
      const queues = await admin.topicStats(topic)
      return {
        queues: queues.length,
        messages: sum(queues.map(({ messages }) => messages)),
        lastMessageAtMs: Math.max(0, ...queues.map(({ lastUpdateMs }) => lastUpdateMs)) || null,
      }
    }
    const numbers = await numbersOf(context, names, summarizeTopics(connection, names), ofOne)
    // One topic that the user may not view would fail the request for all.
    const viewable = names.filter((topic) => numbers.get(topic) !== undefined)
    const stored = await detail(context, topicStorage(connection, await connection.brokers(), viewable))
    const items = names.map((topic) => {
      const storage = stored?.filter((one) => one.topic === topic) ?? []
      const oldestMs = lowest(storage.map((one) => one.oldestMs))
      const maxAgeMs = lowest(storage.map((one) => one.maxAgeMs))
      return {
        bytes: storage.length === 0 ? null : sum(storage.map(({ bytes }) => bytes)),
        oldestMessageAtMs: oldestMs === Infinity ? null : oldestMs,
        maxAgeMs: storage.length === 0 ? null : maxAgeMs === Infinity ? 0 : maxAgeMs,
        isFull: storage.some(({ reachedLimit }) => reachedLimit !== undefined),
        topic,
        kind: kindOf(topic),
        ...numbers.get(topic),
      }
    })
    return { items, total }
  },

  async getTopic({ topic }, context) {
    const { admin, connection } = context.client
    const [queues, { isStatic, homes }, settings, groups, kindOf, storage] = await Promise.all([
      admin.topicStats(topic),
      homesOf(context, topic),
      settingsOf(connection, topic),
      topicConsumers(connection, topic),
      topicKinds(connection),
      admin.topicStorage(topic),
    ])
    const lags = groups.map(async (group, at) => {
      const rows = at < GROUPS_WITH_LAG_MAX ? await detail(context, admin.groupStats(group)) : undefined
      const ofTopic = rows?.filter(({ queue }) => queue.topic === topic)
      const lag = ofTopic === undefined ? null : sum(ofTopic.map((queue) => queue.lag))
      const lagAgeMs = lag === null || lag === 0 ? lag : await detail(context, lagAgeOf(connection, group, [topic]))
      return { group, lag, lagAgeMs }
    })
    return {
      topic,
      kind: kindOf(topic),
      settings,
      queues: queues.map((row) => ({
        ...flattened(row),
        lastMessageAtMs: row.lastUpdateMs > 0 ? row.lastUpdateMs : null,
      })),
      groups: await Promise.all(lags),
      storage: storage.map(storageOf),
      isStatic,
      homes,
    }
  },

  getTopicSeries: ({ topic, sinceMs }, { client, traffic }) =>
    traffic.view(client, `topic ${topic}`, sinceMs, {
      read: () => readTopic(client, topic),
      recorded: () => recordedOfTopic(client, topic),
    }),

  async createTopic({ topic, confirm, ...settings }, context) {
    const plan = await planTopicCreation(context.client.connection, topic, settings)
    await requireAccepted(plan, confirm)
    await routed(context, topic, await plan.apply())
  },

  async updateTopic({ topic, confirm, ...changes }, { client }) {
    const plan = await planTopicUpdate(client.connection, topic, changes)
    await requireAccepted(plan, confirm)
    await plan.apply()
  },

  async purgeTopic({ topic, ...options }, { client }) {
    return { items: await client.admin.purgeTopic(topic, options) }
  },

  async deleteTopic({ topic }, { client }) {
    await client.admin.deleteTopic(topic)
  },
} satisfies Partial<Handlers>

async function requireAccepted(plan: TopicPlan, isConfirmed: boolean): Promise<void> {
  // Nobody should have to confirm what the brokers then refuse.
  if (plan.warnings.length > 0 && !isConfirmed) await plan.check()
  requireConfirmation(plan.warnings, isConfirmed)
}

const lowest = (values: readonly (number | undefined)[]): number => Math.min(...values.map((one) => one ?? Infinity))

const storageOf = (row: TopicStorage) => ({
  ...row,
  oldestMessageAtMs: row.oldestMs,
  maxAgeMs: row.maxAgeMs ?? 0,
  agePolicy: row.agePolicy ?? 'discard',
  maxBytes: row.maxBytes ?? 0,
  bytesPolicy: row.bytesPolicy ?? 'discard',
  backlogMessages: row.backlogMessages ?? 0,
  backlogGroups: row.backlogGroups ?? [],
})

async function topicKinds(connection: AdminConnection): Promise<(topic: string) => Topic['kind']> {
  const brokers = await connection.brokers()
  return (topic) => kindOfTopic(topic, brokers)
}

async function homesOf(context: Context, topic: string): Promise<Pick<Topic, 'isStatic' | 'homes'>> {
  const { admin, connection } = context.client
  const route = await connection.requireRoute(topic)
  if (route.isStatic !== true) return { isStatic: false, homes: [] }
  const cluster = [...route.brokers.values()][0]?.cluster
  const queues = (await admin.staticTopics({ topic, cluster }).catch(() => []))[0]?.queues ?? []
  const isMoving = queues.some(({ movingTo }) => movingTo !== undefined)
  const moves = isMoving ? await detail(context, moveProgress(connection, cluster)) : undefined
  const moveOf = new Map(moves?.flatMap((move) => (move.topic === topic ? [[move.queueId, move] as const] : [])))
  const homes = queues.map(({ queueId, brokerName: broker, movingTo = null }) => {
    const { copied, total = 0, problem = null } = moveOf.get(queueId) ?? {}
    const copiedRatio = copied === undefined || total === 0 ? null : Math.min(1, copied / total)
    return { queueId, broker, movingTo, copiedRatio, problem }
  })
  return { isStatic: true, homes }
}

async function settingsOf(connection: AdminConnection, topic: string) {
  const brokers = [...(await connection.requireRoute(topic)).brokers.keys()].sort()
  const rows = brokers.map(async (broker) =>
    (await topicSettings(connection, topic, { broker })).map((settings) => ({ broker, ...settings })),
  )
  return (await Promise.all(rows)).flat()
}

/** Waits briefly for the name servers to learn of a new topic, so that the next request finds it. */
async function routed({ client, clock }: Context, topic: string, brokers: readonly string[]): Promise<void> {
  for (let waits = 0; waits < ROUTE_WAITS; waits++) {
    const route = await client.connection.route(topic)
    if (brokers.every((broker) => route?.brokers.has(broker))) return
    await sleep(clock, ROUTE_WAIT_MS)
  }
}
