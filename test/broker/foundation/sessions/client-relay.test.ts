import { setImmediate as settle } from 'node:timers/promises'
import { expect, onTestFinished, test } from 'vitest'
import type { ClientSession } from '../../../../src/broker/foundation/api/context.ts'
import { LeaderLocator } from '../../../../src/broker/foundation/group/leader-locator.ts'
import { standaloneBudgets } from '../../../../src/broker/foundation/limits/registries.ts'
import { ClientRelay, type ClientRelayDeps } from '../../../../src/broker/foundation/sessions/client-relay.ts'
import { Clients } from '../../../../src/broker/foundation/sessions/clients.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { anonymous } from '../../../support/registrant.ts'

type Peers = ClientRelayDeps['peers']

const IDS = ['n0', 'n1', 'n2']
const LEADER = 'n1'
const GROUP = 'billing'

/** Three nodes whose notifications arrive immediately. The consumer `c` is connected to the follower n0. */
function groupWithConsumer() {
  const clock = new ManualClock()
  const handlers = new Map<string, Parameters<Peers['handle']>[1]>()
  const nodeOf = (ownId: string) => {
    const budget = standaloneBudgets().clients
    const clients = new Clients({ clock, budget, options: { expireMs: 120_000 } })
    onTestFinished(() => clients.close())
    const locator = new LeaderLocator(ownId)
    locator.learn(ownId, { role: ownId === LEADER ? 'leader' : 'follower', leader: LEADER, term: 3 })
    const peers: Peers = fakeDeps({
      ids: IDS.filter((id) => id !== ownId),
      handle: (method, handler) => void handlers.set(`${ownId} ${method}`, handler),
      notify: (peer, method, meta) => void handlers.get(`${peer} ${method}`)?.(ownId, meta, Buffer.alloc(0)),
      sendRequest: () => Promise.reject(new Error('unexpected request')),
    })
    const leadership = { isServing: ownId === LEADER }
    const relay = new ClientRelay(fakeDeps({ ownId, clock, clients, locator, leadership, peers }))
    return { clients, locator, relay }
  }
  const follower = nodeOf('n0')
  const leader = nodeOf(LEADER)
  nodeOf('n2')

  const closeListeners: (() => void)[] = []
  const session: ClientSession = {
    remoteAddress: '10.0.0.7:1',
    remoteHost: '10.0.0.7',
    remotePort: 1,
    closed: false,
    isForwarded: false,
    onClose: (listener) => void closeListeners.push(listener),
    notify: () => undefined,
    query: () => Promise.reject(new Error('unexpected query')),
  }
  const { connectionId } = follower.relay.locationOf(session)
  const consumer = {
    groupName: GROUP,
    consumeType: 'CONSUME_PASSIVELY',
    messageModel: 'CLUSTERING',
    consumeFromWhere: 'CONSUME_FROM_LAST_OFFSET',
    subscriptionDataSet: [],
    unitMode: false,
  }
  const client = { clientId: 'c', language: 0, version: 0, address: '10.0.0.7:1', producerGroups: [] }
  const heartbeat = { ...client, consumers: [consumer], withoutSubscriptions: false }
  follower.relay.reportToLeader({ kind: 'heartbeat', connectionId, heartbeat, registrant: anonymous })

  const departures = {
    disconnects() {
      for (const listener of closeListeners) listener()
    },
    unregisters() {
      const { username } = anonymous.principal
      const request = { username, clientId: 'c', producerGroup: undefined, consumerGroup: GROUP }
      follower.relay.reportToLeader({ kind: 'unregister', connectionId, ...request })
    },
  }
  const connect = (clientId: string): void => {
    const location = follower.relay.locationOf({ ...session })
    const report = { ...location, heartbeat: { ...heartbeat, clientId }, registrant: anonymous }
    follower.relay.reportToLeader({ kind: 'heartbeat', ...report })
  }
  return { clock, connect, follower, leader, departures }
}

test.each(['disconnects', 'unregisters'] as const)(
  'the leader removes a consumer that %s while its follower knows no leader',
  (departure) => {
    const { follower, leader, departures } = groupWithConsumer()
    expect(leader.clients.clientIds(GROUP)).toEqual(['c'])
    follower.locator.forget(LEADER)
    departures[departure]()
    expect(leader.clients.clientIds(GROUP)).toEqual([])
  },
)

test('thousands of connections that close together leave their groups over several turns', async () => {
  const { clock, connect, departures, leader } = groupWithConsumer()
  for (let at = 0; at < 2_000; at++) connect(`c${at}`)
  departures.disconnects()
  await settle()
  expect(leader.clients.clientIds(GROUP).length).toBeGreaterThan(1_500)
  for (let turn = 0; turn < 40; turn++) clock.turn()
  await settle()
  expect(leader.clients.clientIds(GROUP)).toEqual([])
})
