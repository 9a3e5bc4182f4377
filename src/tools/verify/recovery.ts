/** Gathers the evidence that a cluster is as it was before a load's faults. */
import { AdminConnection } from '../../client/admin/base/connection.ts'
import { statusIn } from '../../client/admin/base/node-statuses.ts'
import type { MessageQueue } from '../../client/index.ts'
import { sleep } from '../../lib/clock.ts'
import { silentLog } from '../../lib/log.ts'
import { RequestCode, ResponseCode } from '../../remoting/codes.ts'
import type { LoadMonitor } from '../load/load-monitor.ts'
import type { ClusterDeps } from '../load/topic-follower.ts'

export interface RecoveryDeps extends ClusterDeps {
  /** The queues that the load sends to. */
  readonly queues: readonly MessageQueue[]
  readonly monitor: LoadMonitor
}

export interface RecoveryEvidence {
  /** The broker groups that had stopped acknowledging when the load ended. */
  readonly silentBrokers: readonly string[]
  /** The nodes that responded before the load, and how many fewer do after it, apart from removed members. */
  readonly nodes: number
  readonly missingNodes: number
}

/**
 * A group that acknowledged nothing in the last seconds of the load, nor any send that was then in flight, is silent.
 */
export const FINAL_WINDOW_MS = 3_000
const POLL_INTERVAL_MS = 500
/** A busy stock broker needs seconds to report its runtime information. */
const RESPONSE_TIMEOUT_MS = 10_000

/**
 * Call it when the sends in flight have settled, with the time at which sending ended. It waits up to `timeoutMs` for
 * missing nodes.
 */
export type AwaitRecovery = (endMs: number, timeoutMs: number, signal?: AbortSignal) => Promise<RecoveryEvidence>

/** Call it before the load starts. */
export async function watchRecovery(deps: RecoveryDeps): Promise<AwaitRecovery> {
  const { clock, queues, monitor } = deps
  const brokers = [...new Set(queues.map(({ brokerName }) => brokerName))]
  const before = (await respondingNodes(deps, brokers)).map(({ responding }) => responding)
  return async (endMs, timeoutMs, signal) => {
    const silentBrokers = brokers.filter((broker) => monitor.lastAckMs(broker) < endMs - FINAL_WINDOW_MS)
    const deadlineMs = clock.monotonicMs() + timeoutMs
    for (;;) {
      const after = await respondingNodes(deps, brokers).catch(() => [])
      const missingNodes = sum(
        before.map((count, at) => {
          const { responding = 0, members = Infinity } = after[at] ?? {}
          return Math.max(0, Math.min(count, members) - responding)
        }),
      )
      if (missingNodes === 0 || clock.monotonicMs() >= deadlineMs || signal?.aborted === true) {
        return { silentBrokers, nodes: sum(before), missingNodes }
      }
      await sleep(clock, POLL_INTERVAL_MS)
    }
  }
}

const sum = (counts: readonly number[]): number => counts.reduce((total, count) => total + count, 0)

interface GroupCount {
  readonly responding: number
  /** The most that any node reports. Infinity if one does not tell, as stock nodes do not. */
  readonly members: number
}

function membersIn({ code, body }: { readonly code: number; readonly body: Buffer }): number {
  if (code !== ResponseCode.SUCCESS) return Infinity
  const { voters, learners } = statusIn({ body })
  // The members of a master do not tell how many slaves it should have.
  return voters.length > 1 ? voters.length + learners.length : Infinity
}

/**
 * Counts by group, because a node may return at another address. A refusal is a response too, so no permission is
 * needed.
 */
async function respondingNodes(
  { clock, access }: RecoveryDeps,
  brokers: readonly string[],
): Promise<readonly GroupCount[]> {
  using connection = new AdminConnection({ ...access, clock, log: silentLog })
  const groups = await connection.brokers()
  return await Promise.all(
    brokers.map(async (name) => {
      const addresses = new Set(groups.find(({ brokerName }) => brokerName === name)?.addresses.values())
      const outcomes = await Promise.allSettled(
        Array.from(addresses, (address) =>
          connection.invoke(address, { code: RequestCode.GET_BROKER_RUNTIME_INFO }, { timeoutMs: RESPONSE_TIMEOUT_MS }),
        ),
      )
      const counts = outcomes.flatMap((outcome) => (outcome.status === 'fulfilled' ? membersIn(outcome.value) : []))
      return { responding: counts.length, members: counts.length === 0 ? Infinity : Math.max(...counts) }
    }),
  )
}
