/** Lets the senders of a workload, which each send one message at a time, share batches. */
import type { SendResult } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import type { Driver } from './driver.ts'

/** Returns a function that adds a message to the next batch. A batch collects messages for up to `collectMs`. */
export function batchSender(
  driver: Driver,
  collectMs: number,
  sendBatch: (ids: readonly string[]) => Promise<readonly SendResult[]>,
): (id: string) => Promise<SendResult> {
  const ids: string[] = []
  let next: Promise<readonly SendResult[]> | undefined
  async function sendNext(): Promise<readonly SendResult[]> {
    await driver.sleep(driver.random.next() * collectMs)
    next = undefined
    return sendBatch(ids.splice(0))
  }
  return async (id) => {
    const at = ids.push(id) - 1
    return present((await (next ??= sendNext()))[at], 'a result for each message')
  }
}
