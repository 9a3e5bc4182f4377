import { expect, onTestFinished, test } from 'vitest'
import { Clients } from '../../../../src/broker/foundation/sessions/clients.ts'
import { findMismatchedTopics } from '../../../../src/broker/foundation/sessions/subscription-mismatch.ts'
import { anonymous } from '../../../support/registrant.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import type { Heartbeat } from '../../../../src/broker/foundation/api/shapes.ts'
import { standaloneBudgets } from '../../../../src/broker/foundation/limits/registries.ts'

function createClients(): Clients {
  const clients = new Clients({
    clock: new ManualClock(),
    budget: standaloneBudgets().clients,
    options: { expireMs: 120_000 },
  })
  onTestFinished(() => clients.close())
  return clients
}

const heartbeat = (
  id: string,
  subscribed: readonly string[],
  { messageModel = 'CLUSTERING', subString = '*' } = {},
): Heartbeat => ({
  clientId: id,
  language: 0,
  version: 0,
  address: '10.0.0.7:1',
  producerGroups: [],
  consumers: [
    {
      groupName: 'G',
      consumeFromWhere: undefined,
      consumeType: 'CONSUME_PASSIVELY',
      messageModel,
      unitMode: false,
      subscriptionDataSet: subscribed.map((topic) => ({
        topic,
        classFilterMode: false,
        codeSet: [],
        expressionType: 'TAG',
        subString,
        subVersion: 1,
        tagsSet: [],
      })),
    },
  ],
  withoutSubscriptions: false,
})

/** The mismatched topics reported to `clientId` for `topics`, after another member has subscribed to `others`. */
function mismatches(
  others: readonly string[],
  topics: readonly string[],
  { clientId = 'b', messageModel = 'CLUSTERING' } = {},
): readonly string[] {
  const clients = createClients()
  clients.heartbeat(heartbeat('a', others, { messageModel }), { node: undefined, connectionId: 1 }, anonymous)
  return findMismatchedTopics(clients, heartbeat(clientId, topics, { messageModel }))
}

test('reports topics that only one of two members subscribes to, except retry topics', () => {
  expect(mismatches(['T', 'U', '%RETRY%G'], ['U', 'V'])).toEqual(['V', 'T'])
})

test('reports nothing for a sole member or a broadcast group', () => {
  expect(mismatches(['T'], ['U'], { clientId: 'a' })).toEqual([])
  expect(mismatches(['T'], ['U'], { messageModel: 'BROADCASTING' })).toEqual([])
})

test('reports at most 20 topics', () => {
  const many = Array.from({ length: 1_000 }, (_, n) => `T${n}`)
  expect(mismatches(many, ['U'])).toHaveLength(20)
})

test('a group has mixed subscriptions until its members agree on their filters', () => {
  const clients = createClients()
  const join = (connectionId: number, subString: string): boolean => {
    clients.heartbeat(heartbeat(`c${connectionId}`, ['T'], { subString }), { node: undefined, connectionId }, anonymous)
    return clients.hasMixedSubscriptions('G')
  }
  expect([join(1, '*'), join(2, 'rare'), join(3, 'rare'), join(1, 'rare')]).toEqual([false, true, true, false])
})
