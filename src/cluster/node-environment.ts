/**
 * The environment of a node's process. Much of a node's memory lies outside V8's heap, in large blocks that come and go: what is
 * read of the log's files, what checkpoints write. glibc gives such blocks back to the system when they are freed, until it meets the first of
 * them: then it takes them for usual and keeps them (mallopt(3), M_MMAP_THRESHOLD, "dynamic"), up to 32 MiB each and
 * scattered. A threshold that is set stays. It is as low as frames are large that wait for a collection or for a slow
 * peer: where those grew the heap, what is small and lives long among them kept all of it. Other systems' allocators do not
 * look at these names.
 */
const ALLOCATOR: Readonly<Record<string, string>> = {
  MALLOC_MMAP_THRESHOLD_: '16384',
  MALLOC_TRIM_THRESHOLD_: '262144',
}

/**
 * V8's young generation, in MB of each half. Twice as much holds more that is dead, and buys nothing: what a node makes of
 * a message dies within a turn.
 */
const YOUNG_GENERATION = '--max-semi-space-size'
const YOUNG_GENERATION_MB = 8

/**
 * V8's memory reducer is for a process that has become idle, and takes one for that whose heap it has not marked for 100 s: a
 * follower under load. It compacts the heap and gives up the young generation, all of which the node takes again within a
 * minute. Without it the young generation of an idle node shrinks all the same. V8 looks at this flag only while it starts, and
 * Node takes it from no variable.
 */
const NO_MEMORY_REDUCER = '--no-memory-reducer'

/** What a process is started with, as `child_process.fork` takes it. */
export interface Surroundings {
  readonly env: NodeJS.ProcessEnv
  /** Arguments for Node itself. */
  readonly execArgv: string[]
}

/** `given`, and what it does not say itself. */
export function nodeSurroundings({ env, execArgv }: Surroundings): Surroundings {
  const options = env['NODE_OPTIONS'] ?? ''
  const own = options.includes(YOUNG_GENERATION) ? '' : `${YOUNG_GENERATION}=${YOUNG_GENERATION_MB}`
  return {
    env: { ...ALLOCATOR, ...env, NODE_OPTIONS: `${options} ${own}`.trim() },
    // Of two that contradict each other V8 takes the last.
    execArgv: [NO_MEMORY_REDUCER, ...execArgv],
  }
}
