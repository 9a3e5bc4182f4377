/** Client credentials from environment variables. Command-line options would be visible in the process list. */
import type { ClientOptions } from '../client/core/options.ts'

export type EnvironmentCredentials = Pick<ClientOptions, 'accessKey' | 'secretKey' | 'securityToken'>

const variables = {
  accessKey: 'RAFTMQ_ACCESS_KEY',
  secretKey: 'RAFTMQ_SECRET_KEY',
  securityToken: 'RAFTMQ_SECURITY_TOKEN',
} as const satisfies Record<keyof EnvironmentCredentials, string>

/** Empty variables are ignored. The client rejects an access key without a secret key, and vice versa. */
export function environmentCredentials(environment: Readonly<Record<string, string | undefined>>) {
  const credentials: EnvironmentCredentials = Object.fromEntries(
    Object.entries(variables).flatMap(([key, name]) => {
      const value = environment[name] ?? ''
      return value === '' ? [] : [[key, value]]
    }),
  )
  return credentials
}
