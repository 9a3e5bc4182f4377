/** What a server says, where that must neither end it nor keep it waiting. */
import { writeSync } from 'node:fs'
import { errorCode } from '../lib/errors.ts'

export const STANDARD_OUTPUT = 1
export const STANDARD_ERROR = 2

/** Whoever reads slowly is waited for so long, and not again before he has taken something. */
const PATIENCE_MS = 100
const LOOK_AGAIN_MS = 5
const nothing = new Int32Array(new SharedArrayBuffer(4))

interface Way {
  /** Nobody took what was written last. */
  isStuck: boolean
  /** A text was lost behind its beginning. */
  isCut: boolean
}

const ways = {
  [STANDARD_OUTPUT]: { isStuck: false, isCut: false },
  [STANDARD_ERROR]: { isStuck: false, isCut: false },
} satisfies Record<number, Way>

/**
 * Writes at once. What cannot be written is lost: it may be meant for the disk that is full, for a terminal that is gone, or for
 * a service of logs that hangs. Streams throw there, or wait for ever.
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
