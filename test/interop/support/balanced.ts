import type { Driver } from './driver.ts'
import { until } from './scenario.ts'

/**
 * Waits until the push consumers `c` of both drivers have divided the topic's queues. A message sent before that can
 * reach both. `clientIds` are the results of their `push` calls.
 */
export async function untilBalanced(
  drivers: readonly Driver[],
  topic: string,
  clientIds: readonly string[],
): Promise<void> {
  const query = { id: 'c', topic, members: clientIds.join() }
  let balanced: boolean[] = []
  const isBalanced = async (): Promise<boolean> => {
    balanced = await Promise.all(drivers.map((driver) => driver.call<boolean>('balanced', query)))
    return balanced.every(Boolean)
  }
  await until('a rebalance', isBalanced, () => balanced)
}
