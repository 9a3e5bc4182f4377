/**
 * Node runs all file operations on libuv's thread pool, in order of arrival, so a log write would wait behind every cold
 * read. Reads, deletions, index writes and LevelDB therefore take turns on half of the threads. The pool belongs to the
 * process, and so does this limit.
 */
import { env } from 'node:process'

const DEFAULT_POOL_THREADS = 4
const POOL_THREADS_MAX = 1_024

function poolThreads(text = String(DEFAULT_POOL_THREADS)): number {
  return Math.min(Number.parseInt(text, 10) || 1, POOL_THREADS_MAX)
}

let freeThreads = Math.max(1, Math.floor(poolThreads(env['UV_THREADPOOL_SIZE']) / 2))
/** Oldest first. */
const waiting = new Set<() => void>()

/** Starts `operation`, which must use one pool thread at a time, when a background thread is free. */
export async function inBackground<Result>(operation: () => Promise<Result>): Promise<Result> {
  if (freeThreads > 0) freeThreads--
  else await new Promise<void>((resolve) => waiting.add(resolve))
  try {
    return await operation()
  } finally {
    const [next] = waiting
    if (next === undefined) freeThreads++
    else if (waiting.delete(next)) next()
  }
}
