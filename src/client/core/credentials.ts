/** Static and rotating client credentials. */
import type { Clock } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { RateLimitedLogger } from '../../lib/rate-limited-logger.ts'
import type { Credentials } from '../../net/signing-key.ts'
import { optionError } from './validation.ts'

type PartialCredentials = { readonly [Name in keyof Credentials]?: Credentials[Name] | undefined }

export interface CredentialOptions extends PartialCredentials {
  readonly credentials?: (() => Credentials) | undefined
  readonly clock: Clock
  readonly log: Log
}

/** Caches the provider's result, since it may read a file and every request needs credentials. */
const REFRESH_MS = 1_000

/**
 * Returns undefined if no credentials are configured.
 * @throws `CLIENT_OPTION` if the options are incomplete or conflicting.
 */
export function credentialsOf(options: CredentialOptions): Credentials | (() => Credentials) | undefined {
  const { credentials } = options
  const fixed = validated(options)
  if (credentials === undefined) return fixed
  if (fixed !== undefined) {
    throw optionError('credentials cannot be combined with accessKey, secretKey or securityToken')
  }
  return cached(credentials, options)
}

/** The returned function yields the same object while the keys are unchanged. */
function cached(provider: () => Credentials, { clock, log }: CredentialOptions): () => Credentials {
  const warnings = new RateLimitedLogger({ clock, log })
  const load = (): Credentials => {
    const input = validated(provider())
    if (input === undefined) throw optionError('credentials must return accessKey and secretKey')
    return input
  }
  let current = load()
  let loadedAtMs = clock.monotonicMs()
  return () => {
    if (clock.monotonicMs() - loadedAtMs < REFRESH_MS) return current
    loadedAtMs = clock.monotonicMs()
    try {
      const next = load()
      if (!isSame(current, next)) current = next
    } catch (error) {
      warnings.warn({ error: errorMessage(error) }, 'failed to refresh credentials; using the previous ones')
    }
    return current
  }
}

function isSame(a: Credentials, b: Credentials): boolean {
  return a.accessKey === b.accessKey && a.secretKey === b.secretKey && a.securityToken === b.securityToken
}

function validated({ accessKey, secretKey, securityToken }: PartialCredentials): Credentials | undefined {
  for (const [name, value] of Object.entries({ accessKey, secretKey, securityToken })) {
    if (value === undefined || (typeof value === 'string' && value !== '')) continue
    throw optionError(`${name} must be a non-empty string`)
  }
  if (accessKey !== undefined && secretKey !== undefined) return { accessKey, secretKey, securityToken }
  if (accessKey === undefined && secretKey === undefined && securityToken === undefined) return undefined
  throw optionError('accessKey and secretKey must be set together')
}
