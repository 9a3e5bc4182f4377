/** Collects the addresses that a leader reports for its group. */
import { stringOf } from '../../../lib/guards.ts'
import { membersOf } from '../../../raft/membership/memberships.ts'
import type { Base } from '../base/base.ts'
import type { BrokerGroups } from './broker-groups.ts'
import type { GroupAddresses } from './shapes.ts'

export interface OwnAddressesDeps extends Base {
  readonly brokerGroups: BrokerGroups
}

const METHOD = 'clientAddress'
const TIMEOUT_MS = 300
const isAddress = stringOf(1_024)

export function ownAddresses(deps: OwnAddressesDeps): () => Promise<GroupAddresses> {
  const { brokerGroups, replica, peers, identity } = deps
  peers.handle(METHOD, () => Promise.resolve({ meta: identity.address }))

  /** A member that is down keeps the address that it had. */
  async function addressOf(id: string): Promise<string> {
    if (id === replica.status().id) return identity.address
    const response = await peers.sendRequest(id, { method: METHOD, timeoutMs: TIMEOUT_MS }).catch(() => undefined)
    if (isAddress(response?.meta)) return response.meta
    return brokerGroups.get(identity.brokerName)?.members.find((member) => member.id === id)?.address ?? ''
  }

  return async () => {
    const ids = membersOf(replica.status().members).toSorted()
    const members = await Promise.all(ids.map(async (id) => ({ id, address: await addressOf(id) })))
    return { members, nameServers: deps.nameServers().toSorted() }
  }
}
