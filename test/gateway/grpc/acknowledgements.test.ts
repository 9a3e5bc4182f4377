import { expect, test } from 'vitest'
import { brokerError } from '../../../src/broker/foundation/common/errors.ts'
import { Acknowledgements } from '../../../src/gateway/grpc/acknowledgements.ts'
import { decodeReceipt } from '../../../src/gateway/grpc/handles.ts'
import { Session } from '../../../src/gateway/routing/session.ts'

// oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the fakes have only what an acknowledgement uses
const fake = (value: object): never => value as never

const USUAL = { username: 'app', remotePort: 1, topic: 'T', group: 'G', brokerName: 'b', queueId: 0, popTimeMs: 5 }

/** The broker fails the first call. `calls` has the queue offsets of each call, by popped batch. */
function gateway() {
  const calls: number[][][] = []
  const call = (
    _operation: unknown,
    _context: unknown,
    request: { acks: { queueOffsets: number[] }[] },
    done: (error?: Error) => void,
  ) => {
    calls.push(request.acks.map(({ queueOffsets }) => queueOffsets))
    done(calls.length === 1 ? brokerError('BROKER_NO_PERMISSION', 'denied') : undefined)
  }
  const acknowledgements = new Acknowledgements(fake({ cluster: { broker: () => ({ call }), cachedRoute() {} } }))
  let queueOffset = 0
  const ack = (overrides: Partial<typeof USUAL> = {}): Promise<string> => {
    const { username, remotePort, topic, group, brokerName, queueId, popTimeMs } = { ...USUAL, ...overrides }
    const context = { principal: { username }, session: new Session({ remoteHost: '192.0.2.1', remotePort }) }
    const handle = decodeReceipt(`0 ${popTimeMs} 60000 0 0 ${brokerName} ${queueId} ${queueOffset++} 0`)
    return acknowledgements.add(context, { topic, group, handle }).then(
      () => 'ok',
      () => 'failed',
    )
  }
  return { calls, ack }
}

test('passes on the acknowledgements that arrive together in one call, and gives each its outcome', async () => {
  const { calls, ack } = gateway()
  const outcomes = await Promise.all([ack(), ack({ queueId: 1 }), ack(), ack({ popTimeMs: 6 })])
  expect([...outcomes, await ack()]).toEqual(['failed', 'failed', 'failed', 'failed', 'ok'])
  expect(calls).toEqual([[[0, 2], [1], [3]], [[4]]])
})

test.each([{ username: 'other' }, { remotePort: 2 }, { topic: 'U' }, { group: 'H' }, { brokerName: 'c' }])(
  'keeps an acknowledgement with %j apart',
  async (overrides) => {
    const { ack } = gateway()
    expect(await Promise.all([ack(), ack(overrides), ack()])).toEqual(['failed', 'ok', 'failed'])
  },
)

test('limits the size of a call', async () => {
  const { calls, ack } = gateway()
  await Promise.all(Array.from({ length: 600 }, () => ack()))
  expect(calls.map((acks) => acks.flat().length)).toEqual([256, 256, 88])
})
