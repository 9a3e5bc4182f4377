import type { ConsumeQueueReader } from './consumequeue/consume-queue-reader.ts'
import type { CheckpointWriter } from './checkpoint/checkpoint-writer.ts'

/** Size statistics of the consume queues and indexes. */
export interface StoreStats {
  readonly queues: number
  readonly pageBytes: number
  readonly keyIndexBytes: number
  readonly checkpointBytes: number
  readonly memoryBytes: number
  readonly repairedPages: number
}

export async function storeStatsOf(writer: CheckpointWriter, reader: ConsumeQueueReader): Promise<StoreStats> {
  const { pages, keys, file, queues, memoryBytes } = writer
  return {
    queues: queues.count,
    pageBytes: await pages.bytesOnDisk(),
    keyIndexBytes: await keys.bytesOnDisk(),
    checkpointBytes: file.bytesOnDisk,
    memoryBytes,
    repairedPages: reader.repairedPages,
  }
}
