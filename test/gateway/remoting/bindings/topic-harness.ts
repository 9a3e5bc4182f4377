/** What most tests of processors begin with: a broker that has a topic, and whose time goes on. */
import { topicConfig } from '../../../../src/broker/metadata/topics.ts'
import { createHarness, type Harness } from './harness.ts'

/** With topic `T`. */
export function withTopic(queueNums = 4, given: Parameters<typeof createHarness>[0] = {}): Harness {
  const harness = createHarness(given)
  const topic = topicConfig('T', { readQueueNums: queueNums, writeQueueNums: queueNums })
  harness.topics.apply('create', [topic], { timestampMs: 1 })
  return harness
}

/** Time goes on tick by tick, as promises need their turns between. */
export async function wait({ clock, turn }: Harness, ms: number): Promise<void> {
  const tickMs = ms > 60_000 ? 1_000 : 100
  for (let passedMs = 0; passedMs < ms; passedMs += tickMs) {
    clock.advance(Math.min(tickMs, ms - passedMs))
    await turn(6)
  }
}
