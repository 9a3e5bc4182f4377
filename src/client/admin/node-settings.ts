/** Changes the configuration of running brokers (code 25). Each node has its own, and the next leader is one of them. */
import { KvTable } from '../../remoting/bodies/broker.ts'
import { RequestCode } from '../../remoting/codes.ts'
import type { Request } from '../core/broker-api.ts'
import { succeeded } from '../core/broker-api.ts'
import { clientErrors, isClientError } from '../core/errors.ts'
import { leaderAddress } from './connection.ts'
import type { AdminConnection } from './connection.ts'

/** Keys that a group keeps in its log: its leader tells all. */
const ofGroup: ReadonlySet<string> = new Set(['flushDiskType', 'raftReplication'])

/**
 * Tells the leader, which refuses what is impossible, then all other nodes that name servers know. Errors: those of the
 * leader; that of the first other node that did not take it, which names all who did not; `CLIENT_REFUSED` if nodes
 * applied the change but could not save it.
 */
export async function changeSettings(
  at: AdminConnection,
  broker: string,
  settings: Readonly<Record<string, string>>,
): Promise<void> {
  const group = await at.brokerOf(broker)
  const leader = leaderAddress(group)
  const unsaved: string[] = []
  const tell = async (address: string, request: Request): Promise<void> => {
    const answer = await at.invoke(address, request)
    if (answer.fields.get('applied') === 'true') unsaved.push(`${address}: ${answer.remark}`)
    else succeeded(answer)
  }
  await tell(leader, requestOf(Object.entries(settings)))
  const own = Object.entries(settings).filter(([key]) => !ofGroup.has(key))
  if (own.length === 0) return
  const others = [...group.addresses.values()].filter((address) => address !== leader)
  const missed = await Promise.all(
    others.map(async (address) => {
      try {
        await tell(address, requestOf(own))
        return []
      } catch (error) {
        if (!isClientError(error)) throw error
        return [{ address, error }]
      }
    }),
  )
  const [first, ...more] = missed.flat()
  if (first === undefined) {
    if (unsaved.length > 0) throw clientErrors.create('CLIENT_REFUSED', unsaved.join('; '))
    return
  }
  const who = [first, ...more].map(({ address, error }) => `${address} (${error.message})`).join(', ')
  const text = `not changed at ${who}. The leader has the change, and so have the other nodes that it reached: say it again`
  throw clientErrors.create(first.error.code, [text, ...unsaved].join('; '), first.error.cause)
}

/**
 * Members that may lead `broker` next and were not told of `settings`, as no name server knows them now. Of RocketMQ's own brokers
 * nothing is known.
 */
export async function untoldMembers(
  at: AdminConnection,
  broker: string,
  settings: Readonly<Record<string, string>>,
): Promise<readonly string[]> {
  if (Object.keys(settings).every((key) => ofGroup.has(key))) return []
  const group = await at.brokerOf(broker)
  const { table } = KvTable.decode((await at.leader(group, { code: RequestCode.GET_BROKER_RUNTIME_INFO })).body)
  const voters = (table.get('raftmq.voters') ?? '').split(',').filter((id) => id !== '')
  // A follower is registered under the number of its id, and one more.
  return voters.filter((id) => id !== table.get('raftmq.nodeId') && !group.addresses.has(Number(id.slice(1)) + 1))
}

function requestOf(settings: readonly (readonly [string, string])[]): Request {
  const text = settings.map(([key, value]) => `${key}=${value}\n`).join('')
  return { code: RequestCode.UPDATE_BROKER_CONFIG, body: Buffer.from(text) }
}
