/** Helpers to create a broker with a topic and to advance its clock. */
import { topicConfig } from '../../../../src/broker/foundation/metadata/topics.ts'
import { createHarness, type Harness } from './harness.ts'

/** Creates a harness with topic `T`. */
export function withTopic(queueNums = 4, overrides: Parameters<typeof createHarness>[0] = {}): Harness {
  const harness = createHarness(overrides)
  const topic = topicConfig('T', { readQueueNums: queueNums, writeQueueNums: queueNums })
  harness.topics.apply('create', [topic], { timestampMs: 1 })
  return harness
}

/** Advances the clock in ticks, letting promises settle in between. */
export async function wait({ clock, turn }: Harness, ms: number): Promise<void> {
  const tickMs = ms > 60_000 ? 1_000 : 100
  for (let passedMs = 0; passedMs < ms; passedMs += tickMs) {
    clock.advance(Math.min(tickMs, ms - passedMs))
    await turn(6)
  }
}
