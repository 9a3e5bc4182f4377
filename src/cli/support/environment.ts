/** How all commands connect, and as whom: by variables of the environment, so that it is said once for all of them. */
import type { ClientOptions } from '../../client/core/options.ts'
import { environmentCredentials } from '../../host/environment-credentials.ts'
import { tlsOfEnvironment } from './tls-environment.ts'

export type Connecting = Pick<ClientOptions, 'tls' | 'accessKey' | 'secretKey' | 'securityToken'>

/** Throws what the system says of a file, with its path. */
export function connectingOfEnvironment(environment: Readonly<Record<string, string | undefined>>): Connecting {
  return { tls: tlsOfEnvironment(environment), ...environmentCredentials(environment) }
}
