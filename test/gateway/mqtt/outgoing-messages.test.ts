/** What a persistent session must still have if its connection ends at any moment. */
import { setImmediate as afterMicrotasks } from 'node:timers/promises'
import { expect, test } from 'vitest'
import type { MqttAction, MqttDelivery } from '../../../src/broker/extensions/mqtt/shapes.ts'
import { Updates } from '../../../src/gateway/mqtt/broker-link.ts'
import { encodeAcknowledgement } from '../../../src/gateway/mqtt/codec.ts'
import { OutgoingMessages } from '../../../src/gateway/mqtt/outgoing-messages.ts'
import { ManualClock } from '../../support/manual-clock.ts'

// oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the fakes have only what these steps use
const fake = (value: object): never => value as never

const subscription = { filter: 't', qos: 2, noLocal: false, retainAsPublished: false, id: 0, from: 0 } as const
const delivery: MqttDelivery = { packetId: 7, queueOffset: 1, qos: 2, retain: false, ids: [] }

/** The session is at queue offset 3. The broker answers its updates when `store` is called. */
function resumed(inflight: readonly MqttDelivery[]) {
  const written: Buffer[] = []
  const actions: MqttAction[] = []
  const fetched: number[] = []
  const stored = Promise.withResolvers<void>()
  const send = async (_sequence: number, sent: readonly MqttAction[]) => {
    actions.push(...sent)
    await stored.promise
    return { end: 3 }
  }
  const deps = {
    channel: { write: (packet: Buffer) => written.push(packet), isBackedUp: false },
    updates: new Updates(fake({ send, onProgress() {} }), new ManualClock()),
    feed: { add() {}, delete() {}, follow() {}, leave() {}, throttle: (work: () => Promise<void>) => work() },
    link: {
      call(_operation: unknown, { queueOffsets }: { queueOffsets: number[] }) {
        fetched.push(...queueOffsets)
        return Promise.withResolvers().promise
      },
    },
    isAuthorized: () => true,
  }
  const state = { username: '', expirySeconds: 600, subscriptions: [subscription], cursor: 3, inflight, end: 3 }
  return {
    outgoing: new OutgoingMessages(fake(deps), fake(state)),
    written,
    actions,
    fetched,
    store: () => stored.resolve(),
  }
}

test('loads the unacknowledged messages of a resumed session, to send them again', () => {
  const { outgoing, fetched } = resumed([delivery])
  outgoing.pump()
  expect(fetched).toEqual([1])
})

test('sends PUBREL only once the PUBREC is stored', async () => {
  const { outgoing, written, actions, store } = resumed([delivery])
  outgoing.acknowledge('pubrec', 7, false)
  await afterMicrotasks()
  expect(written).toHaveLength(0)
  store()
  await afterMicrotasks()
  expect([actions, written]).toEqual([[{ kind: 'received', packetId: 7 }], [encodeAcknowledgement('pubrel', 7)]])
})

test('leaves the cursor at the first message that it has not sent', () => {
  const { outgoing } = resumed([])
  outgoing.offer(fake({ queueOffset: 4, qos: 1 }), fake({ bytes: 1 }), [subscription])
  outgoing.position = 6
  expect(outgoing.close()).toBe(4)
})
