/** Workloads shared by several scenarios. */
import type { Workload } from './workload.ts'

/** Determined by measurement: higher values add latency but no throughput. */
export const IN_FLIGHT = 4_096
/** Limits the bytes in flight for large messages. */
const BYTES_IN_FLIGHT = 16 * 1_024 * 1_024

/** A closed-loop workload that saturates the cluster. */
export function saturating(name: string, over: Partial<Workload> = {}): Workload {
  const { bodyBytes = 128, clients = 1 } = over
  const inFlight = Math.max(1, Math.min(IN_FLIGHT, Math.floor(BYTES_IN_FLIGHT / bodyBytes)) / clients)
  const defaults = { title: name, clients, inFlight: Math.ceil(inFlight), bodyBytes, warmSeconds: 3, seconds: 8 }
  return { name, ...defaults, ...over }
}

/** A fixed-rate workload. Latency counts from each send's due time. Four connections avoid a per-connection limit. */
export function paced(name: string, ratePerSecond: number, over: Partial<Workload> = {}): Workload {
  const defaults = { title: name, clients: 4, inFlight: 10_000, bodyBytes: 128, warmSeconds: 2, seconds: 6 }
  return { name, ratePerSecond, ...defaults, ...over }
}
