/** All members of a group join together after a failover, and all ask for its members after each notification. */
import { setImmediate as settle } from 'node:timers/promises'
import { expect, onTestFinished, test, vi } from 'vitest'
import type { RequestContext } from '../../../../src/broker/foundation/api/context.ts'
import { standaloneBudgets } from '../../../../src/broker/foundation/limits/registries.ts'
import { ClientSessions } from '../../../../src/broker/foundation/sessions/client-sessions.ts'
import { Clients } from '../../../../src/broker/foundation/sessions/clients.ts'
import { sessionHandlers } from '../../../../src/broker/foundation/sessions/handlers.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { anonymous } from '../../../support/registrant.ts'

const MEMBERS = 1_000

function leader() {
  const clock = new ManualClock()
  const clients = new Clients({ clock, budget: standaloneBudgets().clients, options: { expireMs: 120_000 } })
  onTestFinished(() => clients.close())
  let connectionId = 0
  const leadership = { isReady: true, readBarrier: () => Promise.resolve() }
  const relay = { checkBacklog() {}, reportToLeader() {}, locationOf: () => ({ connectionId: connectionId++ }) }
  const groups = { get: () => ({ retryQueueNums: 0 }) }
  const sessions = new ClientSessions(fakeDeps({ clock, clients, leadership, relay, groups, options: {} }))
  const context: RequestContext = fakeDeps(anonymous)
  const join = async (groupName: string, count: number, tags = 1): Promise<void> => {
    for (let at = 0; at < count; at++) {
      const filter = { expressionType: 'TAG', subString: `tag${at % tags}`, tagsSet: [], codeSet: [] }
      const subscriptionDataSet = [{ topic: 'Orders', subVersion: 1, classFilterMode: false, ...filter }]
      const consumers = [{ groupName, messageModel: 'CLUSTERING', raftmqRevision: 1, subscriptionDataSet }]
      await sessions.heartbeat(context, fakeDeps({ clientId: `c${at}`, producerGroups: [], consumers }))
    }
  }
  return { clock, context, join, handlers: sessionHandlers(fakeDeps({ clock, clients, sessions, leadership })) }
}

test.each(['listConsumerIds', 'getGroupShares'] as const)(
  '%s answers the members of a large group over several turns, and a small group at once',
  async (name) => {
    const { clock, context, join, handlers } = leader()
    await join('large', MEMBERS, 2)
    await join('small', 3, 2)
    const answered: string[] = []
    for (const group of [...Array.from({ length: MEMBERS }, () => 'large'), 'small']) {
      void handlers[name]({ group, clientId: 'c0' }, context).then(() => answered.push(group))
    }
    await settle()
    expect(answered).toContain('small')
    expect(answered.length).toBeLessThan(MEMBERS / 10)
    for (let turn = 0; turn < MEMBERS / 10; turn++) clock.turn()
    await settle()
    expect(answered).toHaveLength(MEMBERS + 1)
  },
)

test('a member that joins with the subscriptions of its group does not make the leader sort the members', async () => {
  const { join } = leader()
  using sort = vi.spyOn(Array.prototype, 'sort')
  await join('large', 100)
  expect(sort.mock.contexts.filter((sorted) => Array.isArray(sorted) && sorted.length > 1)).toHaveLength(0)
})
