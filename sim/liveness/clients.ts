/** Clients that keep sending numbered messages to a topic of their own, and consuming them. */
import { Producer, PushConsumer } from '../../src/client/index.ts'
import { decodeRecords } from '../../src/message/record.ts'
import { TopicRouteData } from '../../src/remoting/bodies/route.ts'
import { PullFlag, RequestCode, ResponseCode } from '../../src/remoting/codes.ts'
import type { ClientHost } from '../node/client-host.ts'
import { namesrvAddr } from '../node/name-server.ts'

const SEND_PERIOD_MS = 200
/** The defaults of the Java client. */
export const STOCK = {
  routeRefreshMs: 30_000,
  sendTimeoutMs: 3_000,
  suspendMs: 15_000,
  pullTimeoutMs: 30_000,
  errorDelayMs: 1_000,
}

export class Progress {
  sent = 0
  received = 0

  /** Returns a test for whether a message that is sent after this call has been delivered. */
  expect(): () => boolean {
    const { sent } = this
    return () => this.received > sent
  }

  receive(body: Buffer): void {
    this.received = Math.max(this.received, Number(body.toString()))
  }

  /** Runs until the host is closed. */
  async keepSending(host: ClientHost, send: (body: Buffer) => Promise<unknown>): Promise<void> {
    for (;;) {
      await send(Buffer.from(String(++this.sent))).catch(() => undefined)
      await host.sleep(SEND_PERIOD_MS)
    }
  }
}

export async function startOwnClient(
  host: ClientHost,
  topic: string,
  progress: Progress,
): Promise<() => Promise<unknown>> {
  const producer = new Producer({ ...host.options(), group: topic })
  const consumer = new PushConsumer({ ...host.options(), group: topic, from: 'first' }).subscribe(topic)
  await producer.start()
  await consumer.run(({ body }) => progress.receive(body))
  void progress.keepSending(host, (body) => producer.send({ topic, body }))
  return () => Promise.all([producer.close(), consumer.close()])
}

/** Like a stock client, it stays with its node whatever that node answers, and looks up the route only every 30 s. */
export async function startStockClient(host: ClientHost, topic: string, progress: Progress): Promise<void> {
  const [namesrv = ''] = namesrvAddr.split(';')
  async function lookUp(): Promise<string> {
    const { body } = await host.invoke(namesrv, { code: RequestCode.GET_ROUTEINFO_BY_TOPIC, header: { topic } })
    const master = TopicRouteData.decode(body).brokerDatas[0]?.brokerAddrs.get(0)
    if (master === undefined) throw new Error(`the route of ${topic} has no master`)
    return master
  }
  let address = await host.retryForever(lookUp)

  async function refreshRoutes(): Promise<void> {
    for (;;) {
      await host.sleep(STOCK.routeRefreshMs)
      address = await lookUp().catch(() => address)
    }
  }

  async function consume(): Promise<void> {
    const header = {
      consumerGroup: topic,
      topic,
      queueId: 0,
      queueOffset: 0,
      maxMsgNums: 32,
      sysFlag: PullFlag.suspend | PullFlag.subscription,
      commitOffset: 0,
      suspendTimeoutMillis: STOCK.suspendMs,
      subscription: '*',
      subVersion: 0,
    }
    for (;;) {
      const request = { code: RequestCode.PULL_MESSAGE, header: { ...header } }
      const response = await host.invoke(address, request, { timeoutMs: STOCK.pullTimeoutMs }).catch(() => undefined)
      if (response?.code === ResponseCode.SUCCESS) {
        for (const { body } of decodeRecords(response.body)) progress.receive(body)
      }
      const next = response?.fields.get('nextBeginOffset')
      if (next === undefined) await host.sleep(STOCK.errorDelayMs)
      else header.queueOffset = Number(next)
    }
  }

  void refreshRoutes()
  void consume()
  void progress.keepSending(host, (body) => {
    const queue = { topic, queueId: 0, defaultTopic: 'TBW102', defaultTopicQueueNums: 1 }
    const header = { ...queue, producerGroup: topic, sysFlag: 0, bornTimestamp: host.nowMs, flag: 0 }
    return host.invoke(address, { code: RequestCode.SEND_MESSAGE, header, body }, { timeoutMs: STOCK.sendTimeoutMs })
  })
}
