import { expect, test } from 'vitest'
import { Contents } from '../../../../src/broker/extensions/topic-limits/contents.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { progressOver } from '../../foundation/progress/progress-fixture.ts'
import { StoreHarness } from '../../../store/consumequeue/store-harness.ts'

const topic = 'sized'

const compactedContents = {
  isCompacted: () => false,
  versionOf: () => '',
  bytesOf: () => Promise.resolve(0),
  oldest: () => Promise.resolve([]),
}

test.each([1, 2, 3])(
  'sizes and the oldest excess equal the model through checkpoints and retention (with seed=%i)',
  async (seed) => {
    const harness = await StoreHarness.create(seed)
    const { random } = harness
    const floors = new Map<number, number>()
    // Work is paced by turns, which the harness's manual clock does not run.
    const clock = Object.assign(Object.create(harness.clock), {
      endOfTurn: (run: () => void) => void setImmediate(run),
    })
    for (let round = 0; round < 12; round++) {
      for (let entries = random.integer(1, 40); entries > 0; entries--) {
        const spec = () => ({
          topic: random.next() < 0.8 ? topic : 'other',
          queueId: random.integer(0, 1) * random.integer(0, 4),
          bodyBytes: random.integer(1, 200),
        })
        harness.send(...Array.from({ length: random.integer(1, 30) }, spec))
      }
      if (round % 2 === 1) await harness.store.checkpoint()
      if (round === 6) await harness.moveStart(0.3)
      if (round % 3 === 2) await harness.restart()
      const { store } = harness
      store.setFloors((name, queueId) => (name === topic ? (floors.get(queueId) ?? 0) : 0))
      const contents = new Contents(
        fakeDeps({ store, clock, compactedContents, progress: progressOver(store).progress }),
      )
      const visible = [...(harness.model.get(topic) ?? [])]
        .flatMap(([queueId, { min, messages }]) =>
          messages
            .filter(({ queueOffset }) => queueOffset >= Math.max(min, floors.get(queueId) ?? 0))
            .map((one) => ({ queueId, ...one })),
        )
        .sort((a, b) => a.offset - b.offset)
      let bytes = visible.reduce((sum, { record }) => sum + record.length, 0)
      const spans = contents.spans(topic)
      expect((await contents.sizeOf(topic, spans)).bytes).toBe(bytes)

      const maxBytes = Math.floor(bytes * (0.7 + 0.3 * random.next()))
      const expected = new Map(spans.map(({ queueId, min }) => [queueId, min]))
      for (const { queueId, queueOffset, record } of visible) {
        if (bytes <= maxBytes) break
        bytes -= record.length
        expected.set(queueId, queueOffset + 1)
      }
      for (const { queueId, max } of await contents.excessOf(topic, spans, maxBytes)) floors.set(queueId, max)
      expect(new Map(spans.map(({ queueId }) => [queueId, floors.get(queueId)]))).toEqual(expected)
    }
    await harness.store.close()
  },
)
