import { expect, test } from 'vitest'
import { type Exposure, LAG_MS, simulate } from '../../../src/local-cluster/faults/node-faults.ts'
import { LoadMonitor } from '../../../src/tools/load/load-monitor.ts'
import { ManualClock } from '../../support/manual-clock.ts'

async function settled(): Promise<boolean> {
  for (let turn = 0; turn < 20; turn++) await Promise.resolve()
  return false
}

/** When a kill with lag strikes, to the next 100 ms. */
async function strikeMs(exposureOn: (clock: ManualClock) => Exposure): Promise<number> {
  const clock = new ManualClock()
  const startMs = clock.monotonicMs()
  const struck = simulate('kill-lagging', clock, () => {}, exposureOn(clock)).then(() => true)
  while (!(await Promise.race([struck, settled()]))) clock.advance(100)
  return clock.monotonicMs() - startMs
}

const after = (ms: number) => (clock: ManualClock) => () => new Promise<void>((resolve) => clock.after(ms, resolve))

test('a simulated kill waits until the load has messages at risk', async () => {
  expect(await strikeMs(after(10))).toBe(LAG_MS)
  expect(await strikeMs(after(700))).toBe(700)
})

test('a simulated kill strikes although the load hangs or has ended', async () => {
  expect(await strikeMs(() => () => Promise.withResolvers<void>().promise)).toBe(2_000)
  expect(await strikeMs(() => () => Promise.reject(new Error('the connection was lost')))).toBe(LAG_MS)
})

test('the late acknowledgement of an earlier send is no evidence of a message at risk', () => {
  const monitor = new LoadMonitor(new ManualClock())
  const message = { atMs: 0, producer: 0, queue: 'T@a@0', queueOffset: 0, mayBeDuplicate: false }
  monitor.append({ ...message, type: 'sent', sequence: 0 })
  const watch = monitor.watch('a')
  monitor.append({ ...message, type: 'sent', sequence: 1 })
  monitor.append({ ...message, type: 'acknowledged', sequence: 0 })
  expect([watch.hasSent, watch.hasAcknowledgedNew]).toEqual([true, false])
  monitor.append({ ...message, type: 'acknowledged', sequence: 1 })
  expect(watch.hasAcknowledgedNew).toBe(true)
})
