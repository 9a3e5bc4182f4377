/** A worker process that runs chunks of seeds until its parent disconnects. */
import { runChunk, type Chunk } from './chunk.ts'

process.on('message', (chunk: Chunk) => {
  void runChunk(chunk).then((report) => process.send?.(report))
})
process.on('disconnect', () => process.exit())
