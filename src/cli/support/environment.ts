/** The TLS settings and credentials that all client commands read from the environment. */
import type { ClientOptions } from '../../client/core/options.ts'
import { environmentCredentials } from '../../host/environment-credentials.ts'
import { tlsOfEnvironment } from './tls-environment.ts'

export type Connecting = Pick<ClientOptions, 'tls' | 'accessKey' | 'secretKey' | 'securityToken'>

/** @throws the file system error if a certificate or key cannot be read. */
export function connectingOfEnvironment(environment: Readonly<Record<string, string | undefined>>): Connecting {
  return { tls: tlsOfEnvironment(environment), ...environmentCredentials(environment) }
}
