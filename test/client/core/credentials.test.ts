import { expect, test } from 'vitest'
import type { Credentials } from '../../../src/client/index.ts'
import { type Clock, systemClock } from '../../../src/lib/clock.ts'
import { RecordedLog } from '../../support/recorded-log.ts'
import { clusterWithTopic, isSend, producerOf } from '../../support/sending.ts'

test('signs with rotated credentials, and keeps the previous ones if the provider throws', async () => {
  const fake = await clusterWithTopic()
  const users: unknown[] = []
  fake.fault = ({ code, fields }) => {
    if (isSend(code)) users.push(fields.get('AccessKey'))
    return undefined
  }
  let clockOffsetMs = 0
  const clock: Clock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + clockOffsetMs }
  const log = new RecordedLog()
  let input: Credentials | undefined = { accessKey: 'first', secretKey: 'secret' }
  const credentials = (): Credentials => {
    if (input === undefined) throw new Error('the file is being rewritten')
    return input
  }
  const producer = await producerOf(fake, { clock, log, credentials })
  for (const next of [undefined, { accessKey: 'second', secretKey: 'other' }, undefined]) {
    await producer.send({ topic: 'T', body: 'x' })
    input = next
    clockOffsetMs += 1_500
  }
  expect(users).toEqual(['first', 'first', 'second'])
  expect(log.texts).toEqual(['failed to refresh credentials; using the previous ones'])
})
