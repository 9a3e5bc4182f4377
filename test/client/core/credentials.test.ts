import { expect, test } from 'vitest'
import type { Credentials } from '../../../src/client/index.ts'
import { type Clock, systemClock } from '../../../src/lib/clock.ts'
import { RecordedLog } from '../../support/recorded-log.ts'
import { clusterWithTopic, isSend, producerOf } from '../../support/sending.ts'

test('keys that change while a client runs sign its next requests, and the former ones do while there are no others', async () => {
  const fake = await clusterWithTopic()
  const users: unknown[] = []
  fake.fault = ({ code, fields }) => {
    if (isSend(code)) users.push(fields.get('AccessKey'))
    return undefined
  }
  let laterMs = 0
  const clock: Clock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + laterMs }
  const log = new RecordedLog()
  let given: Credentials | undefined = { accessKey: 'first', secretKey: 'secret' }
  const credentials = (): Credentials => {
    if (given === undefined) throw new Error('it is being written')
    return given
  }
  const producer = await producerOf(fake, { clock, log, credentials })
  for (const next of [undefined, { accessKey: 'second', secretKey: 'other' }, undefined]) {
    await producer.send({ topic: 'T', body: 'x' })
    given = next
    laterMs += 1_000
  }
  expect(users).toEqual(['first', 'first', 'second'])
  expect(log.texts).toEqual(['the credentials cannot be had now: the former ones are used'])
})
