/**
 * Sends plain and compressed batches to a batch queue. Checks that each message is delivered from the position that was
 * acknowledged.
 */
import { Violation } from '../../testkit/checkers/violation.ts'
import { batchSender } from '../../testkit/workloads/batch-sender.ts'
import { bodyOf } from '../../testkit/workloads/bodies.ts'
import type { Workload } from '../../testkit/workloads/workload.ts'

const topic = 'batched'
/**
 * A batch has the messages of the senders that are ready within this time. The larger ones reach the size that is
 * compressed.
 */
const COLLECT_MS = 80

export const batches: Workload = {
  topics: [topic],
  topicSettings: { queueType: 'BatchCQ' },
  idPrefix: 'bq',
  senders: 24,
  async start(run) {
    const { driver } = run
    const producer = await run.producer('packers', { ...driver.producerOptions(), batch: { compression: 'lz4' } })
    const positions = new Map<string, string>()
    function checkPosition(id: string, queueId: number, queueOffset: number): void {
      const known = positions.get(id)
      const position = `${queueId}/${queueOffset}`
      positions.set(id, position)
      driver.guard(() => {
        if ((known ?? position) !== position) throw new Violation('position', `${id} is at ${known} and at ${position}`)
      })
    }
    await run.consume({ topic, group: 'unpackers' }, (id, { queueId, queueOffset }) => {
      checkPosition(id, queueId, queueOffset)
      run.finish(id)
    })

    const sendInBatch = batchSender(driver, COLLECT_MS, (ids) =>
      producer.sendBatch(ids.map((id) => ({ topic, body: bodyOf(id) }))),
    )
    return {
      async send(id) {
        const result = await sendInBatch(id)
        checkPosition(id, result.queue.queueId, result.queueOffset)
        return result
      },
    }
  },
}
