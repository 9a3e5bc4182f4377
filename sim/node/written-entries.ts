/** Reports every entry written to a CommitLog to the Log Matching checker, identified by its frame checksums. */
import {
  FRAME_HEADER_BYTES,
  frameCrc,
  frameIndex,
  frameLength,
  framePreviousCrc,
  frameTerm,
  headError,
} from '../../src/message/entry-frame.ts'
import type { LogMatchingChecker } from '../checkers/log-matching.ts'

/** `bytes` is one write. It starts with a frame unless it repairs the tail of the log. */
export function reportEntries(bytes: Buffer, matching: Pick<LogMatchingChecker, 'recordWrite'>): void {
  let at = 0
  while (bytes.length - at >= FRAME_HEADER_BYTES && headError(bytes, at, bytes.length) === undefined) {
    const entry = { term: frameTerm(bytes, at), value: frameCrc(bytes, at) }
    matching.recordWrite(frameIndex(bytes, at), entry, framePreviousCrc(bytes, at))
    at += frameLength(bytes, at)
  }
}
