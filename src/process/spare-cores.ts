import cluster from 'node:cluster'
import { availableParallelism } from 'node:os'
import { usableMemoryBytes } from './node-environment.ts'

const CORES_MIN = 4
const MEMORY_BYTES_MIN = 3 * 2 ** 30

/**
 * The default of `proxyWorkers`. A worker raises the total CPU time of a gRPC message, so it needs a core that the node
 * and the kernel leave idle. Only a single worker keeps all connections of a client together, and the limits undivided.
 */
export function defaultNodeWorkerCount(cores = availableParallelism(), memoryBytes = usableMemoryBytes()): number {
  // A process manager such as PM2 has made this process one of its own workers, which cannot have any.
  if (cluster.isWorker) return 0
  return cores >= CORES_MIN && memoryBytes >= MEMORY_BYTES_MIN ? 1 : 0
}
