import { setImmediate as turn } from 'node:timers/promises'
import { expect, onTestFinished, test } from 'vitest'
import { TransactionProducer } from '../../../src/client/producer/transaction-producer.ts'
import type { TransactionProducerOptions } from '../../../src/client/producer/transaction-producer.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { nodeSockets, type Sockets } from '../../../src/net/sockets.ts'
import { FrozenClock } from '../../support/frozen-clock.ts'
import { opened } from '../../support/open.ts'
import { clusterWithTopic, isSend } from '../../support/sending.ts'
import { until } from '../../support/until.ts'

/** Leaves a transaction undecided and has the broker send a check for it. */
async function withPendingCheck(
  options: Pick<TransactionProducerOptions, 'check' | 'clock'>,
): Promise<TransactionProducer> {
  const fake = await clusterWithTopic()
  const producer = opened(new TransactionProducer({ namesrv: fake.namesrv, group: 'P', ...options }))
  await producer.start()
  const { queue } = await producer.send({ topic: 'T', body: 'x' }, () => 'unknown')
  const half = fake.topics.get('T')?.queues[queue.queueId]?.[0]
  const header = { tranStateTableOffset: 0, commitLogOffset: 0, bname: 'broker-a' }
  fake.notifyClients(RequestCode.CHECK_TRANSACTION_STATE, header, half)
  return producer
}

test('a failing check emits a process warning by default', async () => {
  const warnings: string[] = []
  const onWarning = ({ message }: Error): unknown => warnings.push(message)
  process.on('warning', onWarning)
  onTestFinished(() => void process.off('warning', onWarning))
  await withPendingCheck({
    check: () => {
      throw new Error('no database')
    },
  })
  const warning = await until('the warning', () => warnings.find((text) => text.includes('no database')))
  expect(warning).toContain('failed to resolve a transaction; the broker will check it later')
})

test('a hanging check does not block close', async () => {
  const clock = new FrozenClock()
  let isChecked = false
  const check = (): Promise<'commit'> => {
    isChecked = true
    return new Promise(() => undefined)
  }
  const producer = await withPendingCheck({ check, clock })
  await until('the check', () => isChecked)
  await clock.advanceThrough(producer.close())
  await producer.close()
})

test('close waits for a running transaction and reports its outcome', async () => {
  const fake = await clusterWithTopic()
  const ends = [RequestCode.END_TRANSACTION, RequestCode.UNREGISTER_CLIENT]
  fake.fault = ({ code }) => (code === RequestCode.END_TRANSACTION ? { code: 0 } : undefined)
  const producer = opened(new TransactionProducer({ namesrv: fake.namesrv, group: 'P', check: () => 'unknown' }))
  await producer.start()
  const paid = Promise.withResolvers<'commit'>()
  let isStored = false
  const sending = producer.send({ topic: 'T', body: 'x' }, () => {
    isStored = true
    return paid.promise
  })
  await until('the message is stored', () => isStored)
  const closing = producer.close()
  await turn()
  await expect(producer.send({ topic: 'T', body: 'y' }, () => 'commit')).rejects.toMatchObject({
    code: 'CLIENT_CLOSED',
  })
  paid.resolve('commit')
  expect(await sending).toMatchObject({ state: 'commit' })
  await closing
  expect(fake.requests.filter((code) => ends.some((end) => end === code))).toEqual(ends)
})

test('the end of a transaction names its broker group, which a proxy cannot tell otherwise', async () => {
  const fake = await clusterWithTopic()
  const named: (string | undefined)[] = []
  fake.fault = ({ code, fields }) => {
    if (code !== RequestCode.END_TRANSACTION) return undefined
    named.push(fields.get('bname'))
    return { code: 0 }
  }
  const producer = opened(new TransactionProducer({ namesrv: fake.namesrv, group: 'P', check: () => 'unknown' }))
  await producer.start()
  const { queue } = await producer.send({ topic: 'T', body: 'x' }, () => 'commit')
  expect(named).toEqual([queue.brokerName])
})

test('aborting close skips the wait for transactions', async () => {
  const { namesrv } = await clusterWithTopic()
  const producer = opened(
    new TransactionProducer({ namesrv, group: 'P', check: () => 'unknown', clock: new FrozenClock() }),
  )
  await producer.start()
  let isStored = false
  void producer.send({ topic: 'T', body: 'x' }, () => {
    isStored = true
    return new Promise<'commit'>(() => undefined)
  })
  await until('the message is stored', () => isStored)
  const controller = new AbortController()
  const closing = producer.close({ signal: controller.signal })
  controller.abort()
  await closing
})

test('survives a brief name server outage and registers before sending', async () => {
  const fake = await clusterWithTopic()
  fake.fault = ({ code }) => (code === RequestCode.END_TRANSACTION ? { code: 0 } : undefined)
  let dialled = 0
  const sockets: Sockets = {
    ...nodeSockets,
    connect: (endpoint, connected) =>
      nodeSockets.connect(dialled++ === 0 ? { ...endpoint, port: 1 } : endpoint, connected),
  }
  const options = { namesrv: fake.namesrv, group: 'P', sockets }
  const producer = opened(new TransactionProducer({ ...options, check: () => 'unknown' }))
  await producer.start()
  expect(await producer.send({ topic: 'T', body: 'x' }, () => 'commit')).toMatchObject({ state: 'commit' })
  const reported = fake.requests.filter((code) => code === RequestCode.HEART_BEAT || isSend(code))
  expect(reported[0]).toBe(RequestCode.HEART_BEAT)
})
