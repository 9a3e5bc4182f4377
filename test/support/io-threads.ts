import type { Worker } from 'node:worker_threads'
import { onTestFinished } from 'vitest'

/** Collects the I/O threads that this process starts during the test, including replacements. */
export function watchIoThreads(): Worker[] {
  const threads: Worker[] = []
  const onWorker = (worker: Worker): void => void (worker.threadName?.startsWith('io-') && threads.push(worker))
  process.on('worker', onWorker)
  onTestFinished(() => void process.off('worker', onWorker))
  return threads
}
