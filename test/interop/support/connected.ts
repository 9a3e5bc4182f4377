import { sendRaw } from '../../../testkit/raw-request.ts'
import { PATIENCE_MS, pause } from './scenario.ts'

/**
 * Waits until the broker at `leader` (`host:port`) lists a producer of the group. A stock client sends its first
 * heartbeat one second after it starts, to the brokers it knows by then, and the next one 30 s later.
 */
export async function untilConnected(leader: string, producerGroup: string): Promise<void> {
  const deadline = performance.now() + PATIENCE_MS
  while ((await sendRaw(leader, 204, { producerGroup })).code !== 0) {
    if (performance.now() > deadline) throw new Error(`no producer of ${producerGroup} is connected`)
    await pause(200)
  }
}
