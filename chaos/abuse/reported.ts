/** Remoting requests that once took a group down. They are sent as a stock client would, and to a follower as well. */
import { HOST } from '../../src/local-cluster/cluster-plan.ts'
import { systemClock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import type { Credentials } from '../../src/net/signing-key.ts'
import { RemotingClient } from '../../src/remoting/client.ts'
import { RequestCode, ResponseCode } from '../../src/remoting/codes.ts'
import type { Request } from '../../src/remoting/connection.ts'
import { requestSigner } from '../../src/remoting/signature.ts'
import type { ProcessCluster } from '../../src/local-cluster/process-cluster.ts'
import { nobody, shop } from './users.ts'

export interface Series {
  readonly name: string
  readonly user: Credentials
  readonly count: number
  readonly request: (at: number) => Request
}

const TIMEOUT_MS = 60_000
const CONCURRENCY = 8

const times = <T>(count: number, item: (at: number) => T): T[] => Array.from({ length: count }, (_, at) => item(at))
const json = (value: unknown): Buffer => Buffer.from(JSON.stringify(value))

export const series: readonly Series[] = [
  {
    name: 'locks with a 1 MB client id',
    user: shop,
    count: 100,
    request: (at) => ({
      code: RequestCode.LOCK_BATCH_MQ,
      body: json({
        consumerGroup: `shop-locks-${at}`,
        clientId: 'x'.repeat(1_000_000),
        mqSet: times(32, (queueId) => ({ topic: 'shop', brokerName: 'broker-a', queueId })),
      }),
    }),
  },
  {
    name: 'replies to distinct topics',
    user: nobody,
    count: 27_000,
    request: (at) => ({
      code: RequestCode.SEND_REPLY_MESSAGE,
      header: {
        producerGroup: 'replies',
        topic: `${at}%DefaultCluster_REPLY_TOPIC`.padStart(255, 'x'),
        defaultTopic: 'TBW102',
        defaultTopicQueueNums: 4,
        queueId: 0,
        sysFlag: 0,
        bornTimestamp: 0,
        flag: 0,
      },
      body: Buffer.from('x'),
    }),
  },
  {
    name: 'heartbeats with 500 new consumer groups',
    user: shop,
    count: 90,
    request: (at) => ({
      code: RequestCode.HEART_BEAT,
      body: json({
        clientID: 'many-consumers',
        consumerDataSet: times(500, (group) => ({
          groupName: `shop-${at}-${group}-`.padEnd(120, 'x'),
          consumeType: 'CONSUME_PASSIVELY',
          messageModel: 'CLUSTERING',
          subscriptionDataSet: [],
        })),
      }),
    }),
  },
  ...[50_000, 4_000].map((groups) => ({
    name: `heartbeats with ${groups} producer groups`,
    user: nobody,
    count: 200_000 / groups,
    request: (at: number) => ({
      code: RequestCode.HEART_BEAT,
      body: json({
        clientID: `producer-${at}`,
        producerDataSet: times(groups, (group) => ({ groupName: `p-${at}-${group}` })),
      }),
    }),
  })),
]

/** Sends the series, and calls `whileConnected` before it closes its connections, which releases registrations. */
export async function sendSeries(
  target: ProcessCluster,
  { user, count, request }: Series,
  whileConnected: () => Promise<unknown>,
): Promise<string> {
  const client = new RemotingClient({ clock: systemClock, log: silentLog })
  const sign = requestSigner(user)
  let [sent, successes] = [0, 0]
  const send = async (slot: number): Promise<void> => {
    const address = `${HOST}:${target.nodes[slot % target.nodes.length]?.plan.ports.client}`
    while (sent < count) {
      const response = await client.invoke(address, sign(request(sent++)), TIMEOUT_MS).catch(() => undefined)
      if (response?.code === ResponseCode.SUCCESS) successes++
    }
  }
  try {
    await Promise.all(times(CONCURRENCY, send))
    await whileConnected()
  } finally {
    client.close()
  }
  return `${count} requests, ${successes} successful`
}
