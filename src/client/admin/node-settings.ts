/**
 * Updates the configuration of running brokers (UPDATE_BROKER_CONFIG). Configuration is per node, so followers are
 * updated too.
 */
import { KvTable } from '../../remoting/bodies/broker.ts'
import { RequestCode } from '../../remoting/codes.ts'
import { succeeded, type Request } from '../core/broker-client.ts'
import { clientErrors, isClientError } from '../core/errors.ts'
import { decodeResponse } from '../core/responses.ts'
import { leaderAddress, type AdminConnection } from './connection.ts'

/** Keys replicated through the Raft log, which only need to be sent to the leader. */
const replicatedKeys: ReadonlySet<string> = new Set(['flushDiskType', 'raftReplication'])

/**
 * Updates the leader first, which validates the settings, then every other registered node.
 * @throws The leader's error; the first follower's error, listing all followers that failed; or `CLIENT_REJECTED` if
 * nodes applied the change but could not persist it.
 */
export async function changeSettings(
  connection: AdminConnection,
  broker: string,
  settings: Readonly<Record<string, string>>,
): Promise<void> {
  const group = await connection.brokerOf(broker)
  const leader = leaderAddress(group)
  const unsaved: string[] = []
  const update = async (address: string, request: Request): Promise<void> => {
    const response = await connection.invoke(address, request)
    if (response.fields.get('applied') === 'true') unsaved.push(`${address}: ${response.remark}`)
    else succeeded(response)
  }
  await update(leader, requestOf(Object.entries(settings)))
  const perNode = Object.entries(settings).filter(([key]) => !replicatedKeys.has(key))
  const followers = perNode.length === 0 ? [] : [...group.addresses.values()].filter((address) => address !== leader)
  const failures = await Promise.all(
    followers.map(async (address) => {
      try {
        await update(address, requestOf(perNode))
        return []
      } catch (error) {
        if (!isClientError(error)) throw error
        return [{ address, error }]
      }
    }),
  )
  const [first, ...more] = failures.flat()
  if (first === undefined) {
    if (unsaved.length > 0) throw clientErrors.create('CLIENT_REJECTED', unsaved.join('; '))
    return
  }
  const failedNodes = [first, ...more].map(({ address, error }) => `${address} (${error.message})`).join(', ')
  const text = `could not update ${failedNodes}. The leader and all other registered nodes were updated; retry the command`
  throw clientErrors.create(first.error.code, [text, ...unsaved].join('; '), first.error.cause)
}

/**
 * Returns the voters that missed `settings` because they are not registered with a name server. Empty for stock
 * RocketMQ brokers.
 */
export async function unregisteredVoters(
  connection: AdminConnection,
  broker: string,
  settings: Readonly<Record<string, string>>,
): Promise<readonly string[]> {
  if (Object.keys(settings).every((key) => replicatedKeys.has(key))) return []
  const group = await connection.brokerOf(broker)
  const { table } = decodeResponse(
    KvTable,
    (await connection.leader(group, { code: RequestCode.GET_BROKER_RUNTIME_INFO })).body,
  )
  const voters = (table.get('raftmq.voters') ?? '').split(',').filter((id) => id !== '')
  // A follower's brokerId is the numeric part of its node ID plus one.
  return voters.filter((id) => id !== table.get('raftmq.nodeId') && !group.addresses.has(Number(id.slice(1)) + 1))
}

function requestOf(settings: readonly (readonly [string, string])[]): Request {
  const text = settings.map(([key, value]) => `${key}=${value}\n`).join('')
  return { code: RequestCode.UPDATE_BROKER_CONFIG, body: Buffer.from(text) }
}
