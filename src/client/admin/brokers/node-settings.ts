/**
 * Updates the configuration of running brokers (UPDATE_BROKER_CONFIG). Followers are updated too, unless the leader has
 * replicated the change.
 */
import { ADDRESS_KEYS } from '../../../domain/server-keys.ts'
import { sleep, withKeepAlive } from '../../../lib/clock.ts'
import { RequestCode, ResponseCode } from '../../../remoting/codes.ts'
import { succeeded, type Request } from '../../core/broker-client.ts'
import { clientErrors } from '../../core/errors.ts'
import type { BrokerGroup } from '../../core/topic-route.ts'
import { applyToEach, type Target } from '../base/apply-to-each.ts'
import { leaderAddress, type AdminConnection } from '../base/connection.ts'
import { statusIn } from '../base/node-statuses.ts'

/** Every release replicates the durability mode, so it is sent only to the leader. */
const modeKeys: ReadonlySet<string> = new Set(['flushDiskType', 'raftReplication'])

/** A member that has just started registers within a second. */
const REGISTRATION_WAITS = 8
const REGISTRATION_WAIT_MS = 250

/**
 * Updates the leader first, which validates the settings, then every other member.
 * @throws The leader's error; a `PartialChangeError` if another member fails or is not registered; or `CLIENT_REJECTED`
 * if nodes applied the change but could not persist it.
 */
export async function changeSettings(
  connection: AdminConnection,
  broker: string,
  settings: Readonly<Record<string, string>>,
): Promise<void> {
  const own = Object.keys(settings).find((key) => ADDRESS_KEYS.has(key))
  if (own !== undefined) {
    throw clientErrors.create('CLIENT_OPTION', `${own} belongs to one node, not to a group: set it in that node's file`)
  }
  let group = await connection.brokerOf(broker)
  const leader = leaderAddress(group)
  const unsaved: string[] = []
  /** Resolves with whether the whole change is in the group's log. */
  const update = async (address: string, request: Request): Promise<boolean> => {
    const response = await connection.invoke(address, request)
    if (response.fields.get('applied') === 'true') unsaved.push(`${address}: ${response.remark}`)
    else succeeded(response)
    return response.fields.get('replicated') === 'true'
  }
  const perNode = Object.entries(settings).filter(([key]) => !modeKeys.has(key))
  if ((await update(leader, requestOf(Object.entries(settings)))) || perNode.length === 0) return
  let unregistered = await unregisteredMembers(connection, group)
  for (let waits = 0; unregistered.length > 0 && waits < REGISTRATION_WAITS; waits++) {
    const { clock } = connection.options
    await withKeepAlive(clock, () => sleep(clock, REGISTRATION_WAIT_MS))
    group = await connection.brokerOf(broker)
    unregistered = await unregisteredMembers(connection, group)
  }
  const followers = [...group.addresses.values()].filter((address) => address !== leader)
  const targets = [
    ...followers.map((address): Target<boolean> => [address, () => update(address, requestOf(perNode))]),
    ...unregistered.map((id): Target<boolean> => [id, isAbsent]),
  ]
  await applyToEach(targets, [leader]).catch((error: Error) => {
    throw Object.assign(error, { message: [error.message, ...unsaved].join('; ') })
  })
  if (unsaved.length > 0) throw clientErrors.create('CLIENT_REJECTED', unsaved.join('; '))
}

/**
 * The members of the group's Raft membership that the name server does not list. Empty for stock RocketMQ brokers, and
 * for a user who may change the configuration but not read the status.
 */
async function unregisteredMembers(connection: AdminConnection, group: BrokerGroup): Promise<readonly string[]> {
  const response = await connection.invoke(leaderAddress(group), { code: RequestCode.GET_BROKER_RUNTIME_INFO })
  if (response.code === ResponseCode.NO_PERMISSION) return []
  const { nodeId, voters, learners } = statusIn(succeeded(response))
  // A follower's brokerId is the numeric part of its node ID plus one.
  return [...voters, ...learners].filter((id) => id !== nodeId && !group.addresses.has(Number(id.slice(1)) + 1))
}

const isAbsent = () => Promise.reject(clientErrors.create('CLIENT_CONNECT', 'not registered with the name server'))

function requestOf(settings: readonly (readonly [string, string])[]): Request {
  const text = settings.map(([key, value]) => `${key}=${value}\n`).join('')
  return { code: RequestCode.UPDATE_BROKER_CONFIG, body: Buffer.from(text) }
}
