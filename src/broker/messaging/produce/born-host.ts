/** The sender's address in a record. */
import type { Host } from '../../../message/record.ts'
import type { ClientSession } from '../../foundation/api/context.ts'
import { ipBytes } from '../../../lib/hosts.ts'

const bornHosts = new WeakMap<ClientSession, Host>()

/** The client's address as records store it, parsed once per session. */
export function bornHost(session: ClientSession): Host {
  return bornHosts.getOrInsertComputed(session, () => ({ ip: ipBytes(session.remoteHost), port: session.remotePort }))
}
