/** The simulator's side of the workloads in `testkit/workloads`. */
import { present } from '../../src/lib/assert.ts'
import type { Period } from '../../src/tools/history/allowed-losses.ts'
import type { Driver, PendingSend } from '../../testkit/workloads/driver.ts'
import { BODY_BYTES } from '../../testkit/workloads/workload.ts'
import { WALL_START_MS } from '../runtime/process-clock.ts'
import { countCheck } from '../skipped-checks.ts'
import type { ClientHost } from './client-host.ts'
import type { Cluster } from './cluster.ts'
import { allowedLossesOf } from './declared-loss.ts'
import { addressOf, BROKER } from './machine.ts'
import { mayBeUnclean, mayHaveLostCommitted } from './untrusted-logs.ts'

const TENANT_HOST = '10.0.2.2'

export function simulatedDriver(cluster: Cluster, host: ClientHost): Driver {
  const { random } = host
  return {
    brokerName: BROKER,
    random,
    pauseMs: 400,
    exemptions: {
      isTimeShifted: (period) => cluster.wallClocks.isShifted(period),
      wasReplicationAsync: (period) => wasReplicationAsync(cluster, period),
      get mayBeUnclean() {
        return mayBeUnclean(cluster)
      },
      get mayHaveLostCommitted() {
        return mayHaveLostCommitted(cluster)
      },
      get losses() {
        const { declared } = cluster
        const losses = declared && allowedLossesOf(declared, BODY_BYTES, 0)
        return losses?.filter((loss) => loss.isUnclean || wasReplicationAsync(cluster, loss))
      },
      isExpired: (id) => cluster.expired.has(id),
    },
    admin: host.admin,
    invoke: host.invoke,
    nowMs: () => cluster.wallClocks.nowMs,
    sleep: (delayMs) => host.sleep(delayMs),
    retry: (work) => host.retryForever(work),
    // Nodes are often down, so most requests go to the leader.
    nodeAddress() {
      const { machines } = cluster
      const leader = random.next() < 0.7 ? cluster.leader : undefined
      return addressOf(leader ?? present(machines[random.integer(0, machines.length - 1)], 'a machine'))
    },
    clientOptions: () => host.options(),
    producerOptions: () => host.producerOptions('workload'),
    consumerOptions: () => host.consumerOptions(),
    addTenant: () => ({ address: TENANT_HOST, producerOptions: host.neighbor(TENANT_HOST).producerOptions('tenant') }),
    beginSend: (id) => beginSend(cluster, id),
    skipsCheck: (name, mayBeLost) => countCheck(cluster.counts, name, mayBeLost),
    note: (text) => cluster.log(text),
    guard: (check) => cluster.guard(check),
  }
}

function wasReplicationAsync(cluster: Cluster, { fromMs, untilMs }: Period): boolean {
  const { modes, scheduler } = cluster
  // An election with untrusted logs may undo the change to sync replication.
  if (modes.wasAsync.replication && mayHaveLostCommitted(cluster)) return true
  const schedulerFromMs = Math.min(fromMs - WALL_START_MS, scheduler.nowMs)
  return modes.wasReplicationAsync({ fromMs: schedulerFromMs, untilMs: untilMs - WALL_START_MS })
}

/**
 * A message must survive if it was acknowledged under sync flush and sync replication, or under async flush while too
 * few logs were untrusted to lose it.
 */
function beginSend(cluster: Cluster, id: string): PendingSend {
  const { modes, copies } = cluster
  const pending = copies.begin(id)
  const epoch = modes.strictEpoch
  let isStrict = false
  let isReplicated = false
  const fromMs = cluster.scheduler.nowMs
  return {
    acknowledged(stored) {
      isReplicated = !modes.wasReplicationAsync({ fromMs, untilMs: cluster.scheduler.nowMs })
      isStrict = epoch !== undefined && epoch === modes.strictEpoch
      if (stored !== undefined) copies.acknowledged(pending, stored)
    },
    get isDurable() {
      return isStrict || (isReplicated && !mayBeUnclean(cluster))
    },
  }
}
