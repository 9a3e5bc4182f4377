import { expect, test } from 'vitest'
import { type BrokerApi, callAsync } from '../../src/broker/foundation/api/broker-api.ts'
import { wired } from '../../src/broker/foundation/api/feature.ts'
import { brokerError } from '../../src/broker/foundation/common/errors.ts'
import { Retrier } from '../../src/broker/foundation/forwarding/retrier.ts'
import { mqttOperations } from '../../src/broker/extensions/mqtt/operations.ts'
import { gatewayContext, HolderClient } from '../../src/gateway/routing/holder-client.ts'
import { seededRandom } from '../../src/lib/prng.ts'
import { ManualClock } from '../support/manual-clock.ts'

test('waits through a long move with few requests, and follows the source while its own group is stale', async () => {
  const clock = new ManualClock()
  const world = { holder: { brokerName: 'a', epoch: 0, origin: 'a' }, refusals: 0 }
  const stale = world.holder
  const broker = (name: string): BrokerApi => ({
    call(operation, _context, _request, done) {
      if (operation.name === 'findHolder') return done(undefined, wired(name === 'own' ? stale : world.holder))
      if (name === 'b') return done(undefined, wired(undefined))
      world.refusals++
      done(brokerError('BROKER_NOT_HOLDER', 'moving'))
    },
  })
  const retrier = new Retrier({
    clock,
    random: seededRandom(1),
    holdMs: 2_800,
    limits: { count: 1_000, bytes: 1 << 20 },
  })
  const client = new HolderClient({ name: 'mqtt', home: () => 'own', broker, retrier, clock })
  const context = { ...gatewayContext(), patience: { ms: 12_000, isWanted: () => true } }
  const calls = Promise.allSettled(
    Array.from({ length: 100 }, (_, token) =>
      callAsync(client, mqttOperations.mqttDisconnect, context, { gateway: 'g', token }),
    ),
  )
  for (let step = 0; step < 610; step++) {
    if (step === 600) world.holder = { brokerName: 'b', epoch: 1, origin: 'a' }
    await new Promise((resolve) => setImmediate(resolve))
    clock.advance(50)
  }
  expect(new Set((await calls).map(({ status }) => status))).toEqual(new Set(['fulfilled']))
  expect(world.refusals).toBeLessThan(1_000)
})
