/**
 * What batches and requests of many parts are written in. It is used again (decision 21): of new memory, a program that sends
 * 100,000 messages a second has so much that V8 marks its whole heap once a second.
 */
import { BufferPool, type Loan } from '../../lib/buffer-pool.ts'
import type { Memory } from '../../message/batch.ts'

/** Below this, most of a block would lie unused for as long as the send takes. */
const BLOCK_BYTES_MIN = 2_048

/** For all producers of a program together, of which there may be thousands. */
const blocks = new BufferPool(4 * 1024 * 1024)

/** What it gives is another request's once `loan` has ended. */
export function requestMemory(loan: Loan): Memory {
  return (length) => {
    if (length < BLOCK_BYTES_MIN) return Buffer.allocUnsafe(length)
    const block = blocks.take(length)
    loan.add(block)
    block.letGo()
    return block.bytes.subarray(0, length)
  }
}
