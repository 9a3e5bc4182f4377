/** A POP client that sends most requests to the leader and the rest to a random node. */
import { PopClient, type PopClientDeps } from '../../../testkit/pop-client.ts'
import { addressOf, BROKER } from '../machine.ts'
import type { FeatureDeps } from './feature.ts'

type PopOptions = Pick<PopClientDeps, 'group' | 'topic' | 'isOrdered' | 'invisibleMs'>

export function popClient({ cluster, host }: FeatureDeps, options: PopOptions): PopClient {
  const address = (): string => {
    const { machines } = cluster
    const leader = host.random.next() < 0.7 ? cluster.leader : undefined
    const machine = leader ?? machines[host.random.integer(0, machines.length - 1)]
    if (machine === undefined) throw new Error('the cluster has no machines')
    return addressOf(machine)
  }
  return new PopClient({ ...options, invoke: host.invoke, address, nowMs: () => host.nowMs, brokerName: BROKER })
}
