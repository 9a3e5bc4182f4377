import { setImmediate as turn } from 'node:timers/promises'
import { expect, onTestFinished, test } from 'vitest'
import { TransactionProducer } from '../../../src/client/producer/transaction-producer.ts'
import type { TransactionProducerOptions } from '../../../src/client/producer/transaction-producer.ts'
import { systemClock, type Clock } from '../../../src/lib/clock.ts'
import { deferred } from '../../../src/lib/deferred.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { nodeSockets, type Sockets } from '../../../src/net/sockets.ts'
import { opened } from '../../support/open.ts'
import { clusterWithTopic, isSend } from '../../support/sending.ts'
import { until } from '../../support/until.ts'

/** Its broker was told nothing of a transaction, and asks. */
async function asked(options: Pick<TransactionProducerOptions, 'check' | 'clock'>): Promise<TransactionProducer> {
  const fake = await clusterWithTopic()
  const producer = opened(new TransactionProducer({ namesrv: fake.namesrv, group: 'P', ...options }))
  await producer.start()
  const { queue } = await producer.send({ topic: 'T', body: 'x' }, () => 'unknown')
  const half = fake.topics.get('T')?.queues[queue.queueId]?.[0]
  const header = { tranStateTableOffset: 0, commitLogOffset: 0, bname: 'broker-a' }
  fake.tellClients(RequestCode.CHECK_TRANSACTION_STATE, header, half)
  return producer
}

test('a check that fails is a warning of Node where the program has no log', async () => {
  const warnings: string[] = []
  const take = ({ message }: Error): unknown => warnings.push(message)
  process.on('warning', take)
  onTestFinished(() => void process.off('warning', take))
  await asked({
    check: () => {
      throw new Error('no database')
    },
  })
  const warning = await until('the warning', () => warnings.find((text) => text.includes('no database')))
  expect(warning).toContain('what became of a transaction is not known to its broker yet')
})

test('a check that never ends does not keep its producer open', async () => {
  const hasty: Clock = { ...systemClock, after: (ms, run) => systemClock.after(ms === 10_000 ? 10 : ms, run) }
  let isAsked = false
  const check = (): Promise<'commit'> => {
    isAsked = true
    return new Promise(() => undefined)
  }
  const producer = await asked({ check, clock: hasty })
  await until('the check', () => isAsked)
  await producer.close()
  await producer.close()
})

test('a close waits for a transaction that the program is at, and its broker is told how it ended', async () => {
  const fake = await clusterWithTopic()
  const ends = [RequestCode.END_TRANSACTION, RequestCode.UNREGISTER_CLIENT]
  fake.fault = ({ code }) => (code === RequestCode.END_TRANSACTION ? { code: 0 } : undefined)
  const producer = opened(new TransactionProducer({ namesrv: fake.namesrv, group: 'P', check: () => 'unknown' }))
  await producer.start()
  const paid = deferred<'commit'>()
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

test('a close that may not take long waits for no transaction', async () => {
  const never = { cancel: () => undefined }
  const patient: Clock = { ...systemClock, after: (ms, run) => (ms === 10_000 ? never : systemClock.after(ms, run)) }
  const { namesrv } = await clusterWithTopic()
  const producer = opened(new TransactionProducer({ namesrv, group: 'P', check: () => 'unknown', clock: patient }))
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

test('a transaction waits for a name server that is away for a moment, as every send does, and brokers know whom to ask', async () => {
  const fake = await clusterWithTopic()
  fake.fault = ({ code }) => (code === RequestCode.END_TRANSACTION ? { code: 0 } : undefined)
  let dialled = 0
  const sockets: Sockets = {
    ...nodeSockets,
    connect: (place, connected) => nodeSockets.connect(dialled++ === 0 ? { ...place, port: 1 } : place, connected),
  }
  const options = { namesrv: fake.namesrv, group: 'P', sockets }
  const producer = opened(new TransactionProducer({ ...options, check: () => 'unknown' }))
  await producer.start()
  expect(await producer.send({ topic: 'T', body: 'x' }, () => 'commit')).toMatchObject({ state: 'commit' })
  const told = fake.requests.filter((code) => code === RequestCode.HEART_BEAT || isSend(code))
  expect(told[0]).toBe(RequestCode.HEART_BEAT)
})
