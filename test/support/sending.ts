/** Common fixtures for client tests: a fake cluster with a topic, and a producer. */
import type { ProducerOptions } from '../../src/client/producer/producer-options.ts'
import { Producer } from '../../src/client/producer/producer.ts'
import { RequestCode, ResponseCode } from '../../src/remoting/codes.ts'
import { FakeCluster } from './fake-broker.ts'
import { opened } from './open.ts'

/** Starts a fake cluster with topic `T`. */
export async function clusterWithTopic(options: { nodes?: number } = {}): Promise<FakeCluster> {
  const fake = opened(await FakeCluster.start(options))
  fake.createTopic('T')
  return fake
}

/** Starts a producer. Pending sends are aborted when the test finishes. */
export async function producerOf(fake: FakeCluster, options: Partial<ProducerOptions> = {}): Promise<Producer> {
  const producer = new Producer({ namesrv: fake.namesrv, group: 'P', ...options })
  await producer.start()
  opened({ close: () => producer.close({ signal: AbortSignal.abort() }) })
  return producer
}

export const isSend = (code: number): boolean =>
  code === RequestCode.SEND_MESSAGE_V2 || code === RequestCode.SEND_BATCH_MESSAGE

/** The response of a SYNC_MASTER without a slave. */
export const unconfirmedSend = {
  code: ResponseCode.SLAVE_NOT_AVAILABLE,
  header: { msgId: '7F00000100002A9F0000000000000000', queueId: 0, queueOffset: 0 },
}
