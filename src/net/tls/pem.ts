/** PEM parsing helpers. */
import { X509Certificate } from 'node:crypto'
import { errorMessage } from '../../lib/errors.ts'

/** Parses the first certificate or throws. Node would accept any text as a CA list and then trust no peer. */
export const certificateOf = (pem: string | Buffer): X509Certificate => new X509Certificate(pem)

/** Prefers OpenSSL's short `reason` to its message, which includes error numbers and source locations. */
export function reasonOf(error: unknown): string {
  const hasReason = error instanceof Error && 'reason' in error && typeof error.reason === 'string'
  return hasReason ? String(error.reason) : errorMessage(error)
}
