import { join } from 'node:path'
import { expect, test } from 'vitest'
import { PushConsumer } from '../../../src/client/consumer/push-consumer.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { opened } from '../../support/open.ts'
import { clusterWithTopic } from '../../support/sending.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'

test.each([
  ['the other keeps running', 'last', false],
  ['the other keeps running', 'first', false],
  ['the other restarts first', 'last', true],
] as const)('a member gets what it has missed if %s (from: %s)', async (_, from, isRestarted) => {
  const fake = await clusterWithTopic()
  const offsetFile = join(temporaryDirectory(), 'G.offsets.json')
  async function start() {
    const bodies: string[] = []
    const options = { namesrv: fake.namesrv, group: 'G', model: 'broadcast', log: silentLog } as const
    const consumer = opened(new PushConsumer({ ...options, from, offsetFile }).subscribe('T'))
    await consumer.run(({ body }) => void bodies.push(body.toString()))
    await until('the queues are assigned', () => consumer.assigned.length === 4)
    return { consumer, bodies }
  }
  const steady = await start()
  await (await start()).consumer.close()
  const missed = Array.from({ length: 100 }, (_unused, n) => String(n))
  for (const body of missed) fake.put('T', 0, body)
  await until('the running member has all', () => steady.bodies.length === 100)
  await steady.consumer.commit()
  if (isRestarted) {
    await steady.consumer.close()
    const restarted = await start()
    fake.put('T', 1, 'later')
    await until('it has caught up', () => restarted.bodies.includes('later'))
    await restarted.consumer.commit()
  }
  const returned = await start()
  fake.put('T', 0, 'last')
  await until('the last message', () => returned.bodies.includes('last'))
  expect(returned.bodies.filter((body) => body !== 'later')).toEqual([...missed, 'last'])
})
