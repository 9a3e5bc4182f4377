import { AdminConnection } from '../client/admin/base/connection.ts'
import { statusIn } from '../client/admin/base/node-statuses.ts'
import { succeeded } from '../client/core/broker-client.ts'
import type { ClientOptions } from '../client/core/options.ts'
import { type Clock, sleep } from '../lib/clock.ts'
import { silentLog } from '../lib/log.ts'
import { RequestCode } from '../remoting/codes.ts'
import { HOST, type NodePlan } from './cluster-plan.ts'

const POLL_MS = 25

/** Resolves when the node has acknowledged a send since the call. Rejects when it does not respond. */
export async function nextAcknowledgement(
  clock: Clock,
  access: Pick<ClientOptions, 'namesrv' | 'tls' | 'accessKey' | 'secretKey'>,
  { ports }: NodePlan,
): Promise<void> {
  using connection = new AdminConnection({ ...access, clock, log: silentLog })
  const count = async (): Promise<number> => {
    const response = await connection.invoke(`${HOST}:${ports.client}`, { code: RequestCode.GET_BROKER_RUNTIME_INFO })
    return statusIn(succeeded(response)).putMessageTimesTotal
  }
  const before = await count()
  while ((await count()) === before) await sleep(clock, POLL_MS)
  // The response to that send may still be on its way.
  await sleep(clock, POLL_MS)
}
