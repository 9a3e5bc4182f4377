/** Whose requests those of a client are: by keys that are given once, or by a function, as they change while the program runs. */
import type { Clock } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { RateLimitedLogger } from '../../lib/rate-limited-logger.ts'
import { clientErrors } from './errors.ts'
import type { Credentials } from '../../net/signing-key.ts'

type Said = { readonly [Name in keyof Credentials]?: Credentials[Name] | undefined }

export interface CredentialOptions extends Said {
  readonly credentials?: (() => Credentials) | undefined
  readonly clock: Clock
  readonly log: Log
}

/** The function may read a file, and every request asks. */
const ASK_AGAIN_MS = 1_000

/** Undefined where none are given. Errors: `CLIENT_OPTION` for what is half of them, or is said twice. */
export function credentialsOf(options: CredentialOptions): Credentials | (() => Credentials) | undefined {
  const { credentials } = options
  const fixed = checked(options)
  if (credentials === undefined) return fixed
  if (typeof credentials !== 'function') throw unfit('credentials: that is no function')
  if (fixed !== undefined) throw unfit('credentials: they are in place of accessKey, secretKey and securityToken')
  return renewed(credentials, options)
}

/** The same object as long as the keys are the same. */
function renewed(ask: () => Credentials, { clock, log }: CredentialOptions): () => Credentials {
  const warnings = new RateLimitedLogger({ clock, log })
  const now = (): Credentials => {
    const given = checked(ask())
    if (given === undefined) throw unfit('credentials: there are none')
    return given
  }
  let known = now()
  let askedMs = clock.monotonicMs()
  return () => {
    if (clock.monotonicMs() - askedMs < ASK_AGAIN_MS) return known
    askedMs = clock.monotonicMs()
    try {
      const next = now()
      if (!isSame(known, next)) known = next
    } catch (error) {
      warnings.warn({ error: errorMessage(error) }, 'the credentials cannot be had now: the former ones are used')
    }
    return known
  }
}

function isSame(a: Credentials, b: Credentials): boolean {
  return a.accessKey === b.accessKey && a.secretKey === b.secretKey && a.securityToken === b.securityToken
}

function checked({ accessKey, secretKey, securityToken }: Said): Credentials | undefined {
  for (const [name, value] of Object.entries({ accessKey, secretKey, securityToken })) {
    if (value === undefined || (typeof value === 'string' && value !== '')) continue
    throw unfit(`${name}: that is no text, or an empty one`)
  }
  if (accessKey !== undefined && secretKey !== undefined) return { accessKey, secretKey, securityToken }
  if (accessKey === undefined && secretKey === undefined && securityToken === undefined) return undefined
  throw unfit('accessKey and secretKey: one needs the other')
}

function unfit(why: string): Error {
  return clientErrors.create('CLIENT_OPTION', why)
}
