import { accessOptions } from '../broker/config/options-access.ts'
import type { EnvironmentCredentials } from '../host/environment-credentials.ts'

/** By which whoever started nodes asks them something: as one of the super users that their files make. */
export function nodeCredentials(file: ReadonlyMap<string, string>): EnvironmentCredentials {
  const inner = accessOptions.innerClientAuthenticationCredentials.parse(
    file.get('innerClientAuthenticationCredentials') ?? '',
  )
  if (inner !== undefined) return inner
  const first = accessOptions.initAuthenticationUser.parse(file.get('initAuthenticationUser') ?? '')
  return first === undefined ? {} : { accessKey: first.username, secretKey: first.password }
}
