/** Lets days pass in a simulated cluster whose processes keep running. */
import type { ClientHost } from './client-host.ts'
import type { Cluster } from './cluster.ts'

const HOUR_MS = 3_600_000
/** Long enough for every task that runs once a second to see each hour. */
const STEP_MS = 1_100

export async function passHours({ scheduler }: Cluster, host: ClientHost, hours: number): Promise<void> {
  for (let hour = 0; hour < hours; hour++) {
    scheduler.skippedMs += HOUR_MS
    scheduler.skippedMonotonicMs += HOUR_MS
    await host.sleep(STEP_MS)
  }
}
