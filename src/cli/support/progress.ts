import { type ClientIo, printStatus } from './client-io.ts'
import { formatBytes } from '../../lib/format-bytes.ts'

const PERIOD_MS = 1_000

/** Reports each phase of a transfer on standard error: about once a second, and when it is complete. */
export function byteProgress(io: ClientIo): (phase: string) => (doneBytes: number, totalBytes: number) => void {
  return (phase) => {
    let reportedMs = io.clock.monotonicMs()
    return (doneBytes, totalBytes) => {
      const nowMs = io.clock.monotonicMs()
      if (doneBytes < totalBytes && nowMs - reportedMs < PERIOD_MS) return
      reportedMs = nowMs
      const percent = Math.floor((100 * doneBytes) / totalBytes)
      printStatus(io, `${phase}: ${formatBytes(doneBytes)} of ${formatBytes(totalBytes)} (${percent}%)`)
    }
  }
}
