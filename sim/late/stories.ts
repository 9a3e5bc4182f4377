/** What an administrator does after giving up on a change, and what must be true once that change has arrived. */
import { GroupOffsets } from '../../src/client/admin/consumer-groups/group-offsets.ts'
import { Access, Admin, type AdminConnection } from '../../src/client/index.ts'
import { errorCode } from '../../src/lib/errors.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import type { Request } from '../../src/remoting/route.ts'
import { BROKER } from '../node/machine.ts'

/** A change, or a query, by the CLI or another user of `Admin`. */
export type Step<Result = unknown> = (connection: AdminConnection) => Promise<Result>

export interface Story {
  readonly before: readonly Step[]
  readonly late: Step
  /** The same change as a stock tool requests it, without a ticket. */
  readonly stock?: Request
  readonly since: readonly Step[]
  /** Whether the steps of `since` are still in effect. */
  readonly holds: Step<boolean>
  /** Only the timeout protects those steps, so the request must stay in the network until that has passed. */
  readonly needsTimeout?: true
}

/** `name` is that of the story's topic, group or user. `send` stores one message in queue 0 of that topic. */
type Teller = (name: string, send: Step) => Story

const createTopic =
  (topic: string, queues = 1): Step =>
  (connection) =>
    new Admin(connection).createTopic({ topic, queues })

const deleteTopic =
  (topic: string): Step =>
  (connection) =>
    new Admin(connection).deleteTopic(topic).catch((error: unknown) => {
      if (errorCode(error) !== 'CLIENT_NO_ROUTE') throw error
    })

const createGroup =
  (group: string): Step =>
  (connection) =>
    new Admin(connection).createGroup(group)

const reset =
  (name: string, to: 'first' | 'last'): Step =>
  (connection) =>
    new GroupOffsets(connection).reset({ group: name, topic: name, to })

/** A send that is repeated may be stored twice. */
const hasMessages =
  (topic: string, atLeast: number): Step<boolean> =>
  async (connection) => {
    const stored = await new Admin(connection).call(BROKER, 'getTopicStorage', { topics: [topic] })
    return Array.isArray(stored) && Number(stored[0]?.messages) >= atLeast
  }

/** By how many messages the group of a story is behind; undefined if it has no offset. */
async function lagOf(connection: AdminConnection, name: string): Promise<number | undefined> {
  return (await new Admin(connection).groupStats(name)).find(({ queue }) => queue.topic === name)?.lag
}

const ensureUser =
  (name: string): Step =>
  async (connection) => {
    const access = new Access(connection)
    if ((await access.user(name)) === undefined) await access.createUser(name, { password: 'a password' })
  }

export const stories: Readonly<Record<string, Teller>> = {
  'topic deletion, repeated': (name, send) => ({
    before: [createTopic(name)],
    late: deleteTopic(name),
    stock: { code: RequestCode.DELETE_TOPIC_IN_BROKER, header: { topic: name } },
    since: [deleteTopic(name), createTopic(name), send, send],
    holds: hasMessages(name, 2),
  }),
  'topic deletion, timed out': (name, send) => ({
    before: [createTopic(name)],
    late: deleteTopic(name),
    since: [send, send],
    holds: hasMessages(name, 2),
    needsTimeout: true,
  }),
  'topic setting': (name) => ({
    before: [createTopic(name)],
    late: createTopic(name, 2),
    stock: {
      code: RequestCode.UPDATE_AND_CREATE_TOPIC,
      header: { topic: name, defaultTopic: 'TBW102', readQueueNums: 2, writeQueueNums: 2, perm: 6 },
    },
    since: [createTopic(name, 3)],
    holds: async (connection) => (await new Admin(connection).topicStats(name)).length === 3,
  }),
  purge: (name, send) => ({
    before: [createTopic(name), send],
    late: (connection) => new Admin(connection).purgeTopic(name),
    since: [send, send],
    holds: hasMessages(name, 2),
  }),
  'group deletion': (name, send) => ({
    before: [createTopic(name), createGroup(name), send],
    late: (connection) => new Admin(connection).deleteGroup(name),
    stock: { code: RequestCode.DELETE_SUBSCRIPTIONGROUP, header: { groupName: name, cleanOffset: true } },
    since: [createGroup(name), reset(name, 'last')],
    holds: async (connection) => (await lagOf(connection, name)) !== undefined,
  }),
  'reset to the start': (name, send) => ({
    before: [createTopic(name), createGroup(name), send],
    late: reset(name, 'first'),
    since: [reset(name, 'last')],
    async holds(connection) {
      const queue = { topic: name, brokerName: BROKER, queueId: 0 }
      return (await new GroupOffsets(connection).committed(name, queue)) !== 0
    },
  }),
  'reset to the end': (name, send) => ({
    before: [createTopic(name), createGroup(name), send, reset(name, 'first')],
    late: reset(name, 'last'),
    since: [send, send],
    holds: async (connection) => ((await lagOf(connection, name)) ?? 0) >= 2,
  }),
  user: (name) => ({
    before: [ensureUser(name)],
    late: (connection) => new Access(connection).updateUser(name, { userStatus: 'enable' }),
    since: [(connection) => new Access(connection).updateUser(name, { userStatus: 'disable' })],
    holds: async (connection) => (await new Access(connection).user(name))?.userStatus === 'disable',
  }),
  ACL: (name) => ({
    before: [ensureUser(name)],
    late: (connection) =>
      new Access(connection).setAcl(name, [{ resource: '*', actions: ['All'], sourceIps: [], decision: 'Allow' }]),
    since: [(connection) => new Access(connection).deleteAcl(name, '*')],
    holds: async (connection) => (await new Access(connection).acl(name)).policies?.length === 0,
  }),
  quota: (name) => ({
    before: [],
    late: (connection) => new Admin(connection).deleteQuota({ type: 'topic', name }),
    since: [(connection) => new Admin(connection).setQuota({ type: 'topic', name, messagesPerSecond: 5 })],
    holds: async (connection) => (await new Admin(connection).quotas()).some((quota) => quota.name === name),
  }),
}
