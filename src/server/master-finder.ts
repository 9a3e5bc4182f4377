/**
 * Master discovery for slaves. A name server responds to a slave's REGISTER_BROKER with the group's `masterAddr` and
 * `haServerAddr` (RocketMQ BrokerController.handleRegisterBrokerResult). The slave then sends JOIN_MASTER to that
 * master (`group/slave-joins.ts`).
 */
import { RaftmqCode, ResponseCode } from '../remoting/codes.ts'
import type { RemotingCommand } from '../remoting/command.ts'
import type { Request } from '../remoting/connection.ts'
import { JoinMasterResponseHeader } from '../remoting/headers/members.ts'
import { RegisterBrokerResponseHeader } from '../remoting/headers/namesrv.ts'
import { brokerError } from '../broker/foundation/common/errors.ts'
import { parseAddress, type Address } from '../broker/foundation/config/options-values.ts'
import { registerRequest, type RegisteredSelf } from './register-request.ts'

export interface MasterFinderDeps {
  readonly client: { invoke(address: string, request: Request, timeoutMs: number): Promise<RemotingCommand> }
  /** Authenticates to name servers as a node, whereas `client` signs as a user. */
  readonly namesrvClient: MasterFinderDeps['client']
  readonly self: RegisteredSelf
  readonly namesrvs: () => readonly string[]
  /** Timeout per request. */
  readonly timeoutMs: number
}

export interface Master {
  /** The client address, `host:port`. */
  readonly address: string
  /** The replication address for slaves. */
  readonly haAddress: Address
}

/** The identity of a joining slave. Without `id`, the master assigns one. */
export interface JoiningSlave {
  readonly id: string | undefined
  readonly clusterId: string | undefined
}

const emptyRegistration = {
  isPrimeSlave: false,
  topics: {},
  isComplete: false,
  logId: null,
  controlsAccess: undefined,
  version: { stateVersion: 0, timestamp: 0, counter: 0 },
}

export class MasterFinder {
  readonly #deps: MasterFinderDeps

  constructor(deps: MasterFinderDeps) {
    this.#deps = deps
  }

  /** Rejects with `BROKER_REJECTED` if no name server currently lists a master. */
  async find(): Promise<Master> {
    const { namesrvClient, self, namesrvs, timeoutMs } = this.#deps
    const request = registerRequest(self, { brokerId: self.followerId, ...emptyRegistration })
    const responses = await Promise.allSettled(
      namesrvs().map((namesrv) => namesrvClient.invoke(namesrv, request, timeoutMs)),
    )
    for (const response of responses) {
      const master = response.status === 'fulfilled' ? masterOf(response.value) : undefined
      if (master !== undefined) return master
    }
    const remark = responses
      .flatMap((response) => (response.status === 'fulfilled' ? (response.value.remark ?? []) : []))
      .at(0)
    throw brokerError(
      'BROKER_REJECTED',
      `no name server lists a master for ${self.brokerName}${remark === undefined ? '' : `: ${remark}`}`,
    )
  }

  /** Resolves with the slave's node id. Rejects with `BROKER_REJECTED` and the master's remark. */
  async join({ address }: Master, { id, clusterId }: JoiningSlave): Promise<string> {
    const { client, self, timeoutMs } = this.#deps
    const header = {
      peerAddress: self.haAddress,
      ...(id !== undefined && { id }),
      ...(clusterId !== undefined && { clusterId }),
    }
    const response = await client.invoke(address, { code: RaftmqCode.JOIN_MASTER, header }, timeoutMs)
    if (response.code !== ResponseCode.SUCCESS) {
      throw brokerError(
        'BROKER_REJECTED',
        `the master at ${address} rejected the join request: ${response.remark ?? `code ${response.code}`}`,
      )
    }
    return JoinMasterResponseHeader.decode(response.fields).id
  }
}

function masterOf(response: RemotingCommand): Master | undefined {
  if (response.code !== ResponseCode.SUCCESS) return undefined
  const { masterAddr = '', haServerAddr = '' } = RegisterBrokerResponseHeader.decode(response.fields)
  const haAddress = parseAddress(haServerAddr)
  return masterAddr === '' || haAddress === undefined ? undefined : { address: masterAddr, haAddress }
}
