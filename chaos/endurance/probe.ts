/**
 * Preloaded into the nodes of an endurance run. It shrinks the sizes that have no option, and answers SIGUSR2 by
 * collecting garbage and writing a `MemoryReport` to the file that `RAFTMQ_PROBE_FILE` names.
 */
import { renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { getHeapCodeStatistics, setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { isMainThread } from 'node:worker_threads'
import type { FIXED_SIZES } from '../../src/lib/fixed-sizes.ts'
import { distDir } from '../../testkit/paths.ts'

/** In bytes. */
export interface MemoryReport extends NodeJS.MemoryUsage {
  /** The part of `heapUsed` that is bytecode, machine code and their metadata. */
  readonly code: number
}

const SMALL_SIZES: Record<keyof typeof FIXED_SIZES, number> = {
  checkpointRewriteBytes: 128 * 1024,
  levelWriteBufferBytes: 256 * 1024,
  levelCacheBytes: 256 * 1024,
  keyBlocksPerFile: 1,
  changeJournalRows: 4_096,
  popConsumers: 256,
  popAttemptIds: 256,
}

const path = process.env['RAFTMQ_PROBE_FILE']
if (isMainThread && path !== undefined) {
  // The node runs the package in `distDir`, which has its own copy of the module.
  const own: { FIXED_SIZES: object } = await import(pathToFileURL(join(distDir, 'lib/fixed-sizes.js')).href)
  Object.assign(own.FIXED_SIZES, SMALL_SIZES)
  setFlagsFromString('--expose-gc')
  const collect: () => void = runInNewContext('gc')
  process.on('SIGUSR2', () => {
    // The memory of dead buffers is released in the background, and the second collection waits for that.
    collect()
    collect()
    const code = getHeapCodeStatistics()
    const report: MemoryReport = {
      ...process.memoryUsage(),
      code: code.code_and_metadata_size + code.bytecode_and_metadata_size,
    }
    writeFileSync(`${path}.new`, JSON.stringify(report))
    renameSync(`${path}.new`, path)
  })
}
