import { availableParallelism } from 'node:os'
import { usableMemoryBytes } from './node-environment.ts'

/** More would not help, because this many saturate the main thread. */
const THREADS_MAX = 4
const MEMORY_BYTES_PER_THREAD = 512 * 1024 * 1024

/**
 * The default of `ioThreads`. It leaves half of the cores to the main thread, the disk, the garbage collector and the
 * kernel. On two cores, a thread would only add the cost of the hand-over.
 */
export function defaultIoThreads(cores = availableParallelism(), memoryBytes = usableMemoryBytes()): number {
  if (cores <= 2) return 0
  return Math.floor(Math.min(THREADS_MAX, cores / 2, memoryBytes / MEMORY_BYTES_PER_THREAD))
}

/** The environment variable by which a local cluster tells its nodes how many of them share the machine. */
export const LOCAL_NODES = 'RAFTMQ_LOCAL_NODES'

/** The default of `ioThreads` for a node's share of the machine. */
export function nodeIoThreads(env = process.env, cores = availableParallelism(), bytes = usableMemoryBytes()): number {
  const nodes = Math.max(1, Number(env[LOCAL_NODES]) || 1)
  return defaultIoThreads(Math.floor(cores / nodes), bytes / nodes)
}
