/** Console output that never crashes a server or blocks it indefinitely. */
import { writeSync } from 'node:fs'
import { errorCode } from '../lib/errors.ts'

export const STANDARD_OUTPUT = 1
export const STANDARD_ERROR = 2

/** Maximum time to wait for a slow reader. After a timeout, writes do not wait again until one succeeds. */
const PATIENCE_MS = 100
const LOOK_AGAIN_MS = 5
const nothing = new Int32Array(new SharedArrayBuffer(4))

interface Way {
  /** The last write timed out. */
  isStuck: boolean
  /** A write was incomplete, so the next one must start a new line. */
  isCut: boolean
}

const ways = {
  [STANDARD_OUTPUT]: { isStuck: false, isCut: false },
  [STANDARD_ERROR]: { isStuck: false, isCut: false },
} satisfies Record<number, Way>

/**
 * Writes synchronously and drops what cannot be written, for example to a full disk, a closed terminal or a stalled log
 * collector. Node's streams throw or block forever in those cases.
 */
export function writeOut(to: keyof typeof ways, text: string): void {
  const way: Way = ways[to]
  const bytes = Buffer.from(way.isCut ? `\n${text}` : text)
  let written = 0
  for (let waitedMs = 0; written < bytes.byteLength; ) {
    try {
      written += writeSync(to, bytes, written)
      way.isStuck = false
    } catch (error) {
      const isFull = errorCode(error) === 'EAGAIN'
      if (!isFull || way.isStuck || waitedMs >= PATIENCE_MS) {
        way.isStuck = isFull
        way.isCut ||= written > 0
        return
      }
      Atomics.wait(nothing, 0, 0, LOOK_AGAIN_MS)
      waitedMs += LOOK_AGAIN_MS
    }
  }
  way.isCut = false
}
