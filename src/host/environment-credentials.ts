/**
 * Who asks, where brokers control access: by variables and not by options, which everybody on the machine sees in the list of
 * processes.
 */
import type { ClientOptions } from '../client/core/options.ts'

export type EnvironmentCredentials = Pick<ClientOptions, 'accessKey' | 'secretKey' | 'securityToken'>

const variables = {
  accessKey: 'RAFTMQ_ACCESS_KEY',
  secretKey: 'RAFTMQ_SECRET_KEY',
  securityToken: 'RAFTMQ_SECURITY_TOKEN',
} as const satisfies Record<keyof EnvironmentCredentials, string>

/** A variable that is empty says nothing. What is half of them is refused by the client that gets it. */
export function environmentCredentials(environment: Readonly<Record<string, string | undefined>>) {
  const said: EnvironmentCredentials = Object.fromEntries(
    Object.entries(variables).flatMap(([key, name]) => {
      const value = environment[name] ?? ''
      return value === '' ? [] : [[key, value]]
    }),
  )
  return said
}
