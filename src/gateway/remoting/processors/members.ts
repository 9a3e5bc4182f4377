/**
 * The members of the group: listed, and changed by an operator or by a slave that comes. Codes of our own: RocketMQ's
 * DLedger groups cannot change, and its slaves connect to another port.
 */
import { errorCode, errorMessage } from '../../../lib/errors.ts'
import { RaftmqCode, ResponseCode } from '../../../remoting/codes.ts'
import { EmptyHeader } from '../../../remoting/header.ts'
import { ChangeMembersRequestHeader, JoinMasterRequestHeader } from '../../../remoting/headers/members.ts'
import { type Reply, type Route, route } from '../../../remoting/route.ts'
import { refusal } from '../../../broker/common/errors.ts'
import type { BrokerIdentity } from '../../../broker/common/identity.ts'
import type { MemberList } from '../../../broker/cluster/members.ts'
import type { Slave } from '../../../broker/cluster/slave-joins.ts'
import type { MemberChange } from '../../../raft/membership/member-change.ts'
import { raftErrors } from '../../../raft/protocol/errors.ts'
import { lastIds } from '../../../raft/membership/removed-ids.ts'
import { formatAddress, NODE_ID, parseAddress } from '../../../broker/config/options-values.ts'

export interface MembersAdminDeps {
  readonly identity: BrokerIdentity
  readonly members: {
    list(): MemberList
    change(change: MemberChange): Promise<void>
  }
  readonly slaves: { join(slave: Slave): Promise<string> }
}

/** Of those that left: a master whose slaves have no disk that stays has had tens of thousands. */
const REMOVED_TOLD = 1_000

export function membersAdmin({ identity, members, slaves }: MembersAdminDeps): Route<unknown>[] {
  return [
    route({
      code: RaftmqCode.GET_MEMBERS,
      request: EmptyHeader,
      handle: () => {
        const list = members.list()
        const body = { broker: identity.brokerName, ...list, removed: lastIds(list.removed, REMOVED_TOLD) }
        return { code: ResponseCode.SUCCESS, body: Buffer.from(JSON.stringify(body)) }
      },
    }),
    route({
      code: RaftmqCode.CHANGE_MEMBERS,
      request: ChangeMembersRequestHeader,
      async handle(header) {
        const change = changeOf(header)
        try {
          await members.change(change)
        } catch (error) {
          return replyOf(error)
        }
        return { code: ResponseCode.SUCCESS }
      },
    }),
    route({
      code: RaftmqCode.JOIN_MASTER,
      request: JoinMasterRequestHeader,
      async handle({ id, clusterId, place }) {
        if (id !== undefined) checkId(id)
        try {
          const given = await slaves.join({ id, clusterId, place: placeOf(place) })
          return { code: ResponseCode.SUCCESS, header: { id: given } }
        } catch (error) {
          return replyOf(error)
        }
      },
    }),
  ]
}

/** Raft's own codes reach the one who asked as they are, beside RocketMQ's. */
function replyOf(error: unknown): Reply {
  const code = errorCode(error) ?? ''
  if (!Object.hasOwn(raftErrors.specs, code)) throw error
  return { code: ResponseCode.SYSTEM_ERROR, remark: errorMessage(error), header: { errorCode: code } }
}

/** @throws `BROKER_INVALID_PARAMETER` */
function changeOf({ change, id, place, by }: ChangeMembersRequestHeader): MemberChange {
  checkId(id)
  if (change === 'promote' || change === 'remove') return { kind: change, id }
  if (change === 'add' || change === 'move') return { kind: change, id, place: placeOf(place ?? '') }
  if (change === 'replace') {
    checkId(by ?? '')
    return { kind: change, id, by: by ?? '' }
  }
  throw refusal('BROKER_INVALID_PARAMETER', `${change} is none of add, move, promote, remove and replace`)
}

function checkId(id: string): void {
  if (!NODE_ID.test(id))
    throw refusal('BROKER_INVALID_PARAMETER', `${id === '' ? 'nothing' : id} is no id of a node, such as n3`)
}

function placeOf(text: string): string {
  const address = parseAddress(text)
  if (address === undefined)
    throw refusal('BROKER_INVALID_PARAMETER', `${text === '' ? 'nothing' : text} is no host:port`)
  return formatAddress(address)
}
