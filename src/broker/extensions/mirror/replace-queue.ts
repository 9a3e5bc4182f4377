/**
 * Discards a queue of the copy when the source has a different queue of that name. The consumers' positions are
 * invalidated, because they would refer to different messages.
 */
import { chunksOf } from '../../../lib/chunks.ts'
import { offsetCommands } from '../../foundation/metadata/consumer-offsets.ts'
import { isLiteTopic } from '../../foundation/metadata/topics.ts'
import type { Queue } from '../../foundation/replication/queue-copier.ts'
import type { Messaging } from '../../messaging/messaging.ts'
import type { MirrorSession } from './session.ts'
import { mirrorCommands } from './tables.ts'

const RESETS_PER_COMMAND = 1_000

/**
 * Leaves the queue empty at `queueOffset`, and without consumer offsets. The caller must keep the queue stopped until
 * this has resolved. Then no new message arrives that a consumer with an old position could skip, and an interrupted
 * resync can be repeated.
 */
export async function replaceQueue(
  deps: Messaging,
  session: MirrorSession,
  queue: Queue,
  queueOffset: number,
): Promise<void> {
  const { topic, queueId } = queue
  await deps.positions.replaceQueue(topic, queueId, queueOffset, () => {
    // Only a reset ends the scan of a lite group. The restart then removes its offsets.
    const config = deps.topics.get(topic)
    const scanning = config !== undefined && isLiteTopic(config) ? deps.offsets.groupsOfTopic(topic) : []
    const liteResets = Array.from(chunksOf(scanning, RESETS_PER_COMMAND), (chunk) =>
      offsetCommands.reset(chunk.map((group) => ({ topic, group, offsets: new Map([[queueId, queueOffset]]) }))),
    )
    const restart = mirrorCommands.restart(queue, queueOffset, true)
    return Promise.all([...liteResets, restart].map((command) => session.propose(command)))
  })
}
