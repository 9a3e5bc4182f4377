import { totalmem } from 'node:os'

/**
 * glibc malloc settings for node processes; other allocators ignore them.
 *
 * A node allocates many large, short-lived buffers outside the V8 heap, for log reads and checkpoints. By default glibc
 * raises its mmap threshold, up to 32 MiB, after the first such block is freed (mallopt(3), M_MMAP_THRESHOLD). It then
 * serves them from its heap, where small long-lived allocations prevent memory from being returned to the OS. An
 * explicit threshold disables that adjustment. It is low enough to cover frames that wait for garbage collection or for
 * a slow peer.
 */
const ALLOCATOR: Readonly<Record<string, string>> = {
  MALLOC_MMAP_THRESHOLD_: '16384',
  MALLOC_TRIM_THRESHOLD_: '262144',
  // By default each thread keeps what it has freed, which is up to 30 MB for those that write to LevelDB.
  MALLOC_ARENA_MAX: '2',
}

/** Twice libuv's default, because the store keeps half of the threads for writes to the log. */
const THREAD_POOL = { UV_THREADPOOL_SIZE: '8' }

/** Without a limit, `constrainedMemory` is 0 or huge. */
export const usableMemoryBytes = (): number => Math.min(totalmem(), process.constrainedMemory() || Infinity)

const YOUNG_GENERATION = '--max-semi-space-size'
const AMPLE_MEMORY_BYTES = 2 ** 31

/**
 * Adds the limit of a V8 semi-space, in MiB, to `nodeOptions` unless they have one. Each scavenge copies the requests
 * in flight, so a busy node saves CPU time with fewer of them. V8 grows the space only while objects survive.
 */
export function withYoungGeneration(nodeOptions: string | undefined, memoryBytes: number): string {
  if (nodeOptions?.includes(YOUNG_GENERATION) === true) return nodeOptions
  return `${nodeOptions ?? ''} ${YOUNG_GENERATION}=${memoryBytes < AMPLE_MEMORY_BYTES ? 8 : 32}`.trim()
}

/**
 * V8's memory reducer treats a process as idle after 100 s without a full collection, which also describes a busy
 * follower. It then compacts the heap and shrinks the young generation, and both grow back within a minute. V8 reads
 * this flag only at startup, and NODE_OPTIONS does not accept it.
 */
const NO_MEMORY_REDUCER = '--no-memory-reducer'

/** Options for `child_process.fork`. */
export interface ProcessOptions {
  readonly env: NodeJS.ProcessEnv
  /** Command-line options for Node.js. */
  readonly execArgv: string[]
}

/** Adds the memory and thread pool settings for a node process without overriding the caller's. */
export function nodeProcessOptions(
  { env, execArgv }: ProcessOptions,
  memoryBytes = usableMemoryBytes(),
): ProcessOptions {
  return {
    env: { ...ALLOCATOR, ...THREAD_POOL, ...env, NODE_OPTIONS: withYoungGeneration(env['NODE_OPTIONS'], memoryBytes) },
    // V8 uses the last of conflicting flags, so the caller's take precedence.
    execArgv: [NO_MEMORY_REDUCER, ...execArgv],
  }
}

/** The parts of `process` that `applyMemorySettings` uses. Windows has no `execve`. */
export interface ReplaceableProcess extends ProcessOptions, Pick<NodeJS.Process, 'argv' | 'execPath'> {
  readonly execve?: (file: string, args: readonly string[], env: NodeJS.ProcessEnv) => void
  readonly send?: unknown
}

/**
 * glibc, libuv and V8 read these settings only at startup, so this replaces the process with one that has them, under
 * the same pid. Returns if they are already applied, or if the process cannot be replaced.
 */
export function applyMemorySettings(self: ReplaceableProcess = process): void {
  if (self.execArgv.includes(NO_MEMORY_REDUCER)) return
  // Inherited descriptors do not survive: an IPC channel, or a file passed as `-c <(…)`.
  if (self.send !== undefined || self.argv.some((argument) => /\/(?:dev|proc\/self)\/fd\//.test(argument))) return
  const { env, execArgv } = nodeProcessOptions(self)
  self.execve?.(self.execPath, [self.execPath, ...execArgv, ...self.argv.slice(1)], env)
}
