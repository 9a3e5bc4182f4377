/** What OpenSSL says of texts that hold certificates and keys. */
import { X509Certificate } from 'node:crypto'
import { errorMessage } from '../../lib/errors.ts'

/** The first certificate of `pem`. Throws where there is none: as authorities Node takes any text, and then trusts nobody. */
export const certificateOf = (pem: string | Buffer): X509Certificate => new X509Certificate(pem)

/** OpenSSL's own words where it has some: its message is full of numbers and of its sources. */
export function reasonOf(error: unknown): string {
  const hasReason = error instanceof Error && 'reason' in error && typeof error.reason === 'string'
  return hasReason ? String(error.reason) : errorMessage(error)
}
