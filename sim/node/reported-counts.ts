/** Checks that the broker counts messages, and not the queue offsets that `early-gaps.ts` skips. */
import { present } from '../../src/lib/assert.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import type { Harness } from './harness.ts'
import { addressOf } from './machine.ts'
import { GAP_STEP } from './reference-queues.ts'

/** No run sends this many messages. */
const MESSAGES_MAX = GAP_STEP / 2
const LAGGING_GROUP = 'laggards'

/** Checks that the size of a topic, and the lag of a group that stands before its gaps, do not include the gaps. */
export async function expectNoGapCounted({ cluster, host }: Harness, topic: string): Promise<void> {
  const { admin } = host
  const header = { consumerGroup: LAGGING_GROUP, topic, queueId: 0, commitOffset: 0 }
  const counts = await host.retryForever(async () => {
    await admin.createGroup(LAGGING_GROUP)
    await host.invoke(addressOf(present(cluster.leader, 'a leader')), {
      code: RequestCode.UPDATE_CONSUMER_OFFSET,
      header,
    })
    return {
      'the size of a queue': (await admin.topicStats(topic)).map(({ messages }) => messages),
      'the size of the topic': (await admin.topicStorage(topic)).map(({ messages }) => messages),
      'the lag of a group': (await admin.groupStats(LAGGING_GROUP)).map(({ lag }) => lag),
    }
  })
  for (const [name, values] of Object.entries(counts)) {
    const count = Math.max(...values)
    if (count > MESSAGES_MAX) throw new Violation('queue', `in ${topic}, ${name} is reported as ${count} messages`)
  }
}
