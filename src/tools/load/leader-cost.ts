/**
 * Measures the CPU time that the leaders' main threads spend on a message. That thread limits a broker group, so the
 * result predicts a group's capacity even if the load generator or a shared machine cannot saturate it.
 */
import type { Admin } from '../../client/admin/admin.ts'
import { readStatus } from '../../client/admin/base/node-statuses.ts'
import { leaderOf } from '../../client/core/topic-route.ts'
import { errorMessage } from '../../lib/errors.ts'
import type { NodeStatus } from '../../net/status/node-status.ts'

export interface LeaderCost {
  /** Measured, over all leaders of the topic. */
  readonly microsPerMessage: number
  /** The mean share of a core that their main threads used. */
  readonly busyPercent: number
  /** Derived: the rate at which one leader would use a whole core. */
  readonly messagesPerSecondPerCore: number
}

export type CostEstimate = LeaderCost | { readonly unavailable: string }

/** The keys of the runtime information that count messages. They include other traffic, as the CPU time does. */
const COUNTERS = { sent: 'putMessageTimesTotal', consumed: 'getTransferredMsgCount' } as const

interface Reading {
  /** Differs after a restart or an election. */
  readonly leadership: string
  readonly cpuMs: number
  readonly nowMs: number
  readonly messages: number
}

/** Starts a measurement, and returns the function that ends it. Neither rejects: a failure becomes `unavailable`. */
export async function startLeaderCost(
  admin: Pick<Admin, 'route' | 'runtimeInfo'>,
  topic: string,
  counted: keyof typeof COUNTERS,
): Promise<() => Promise<CostEstimate>> {
  const read = async (): Promise<Reading> => {
    const groups = [...((await admin.route(topic))?.brokers.values() ?? [])]
    const leaders = groups.flatMap((group) => leaderOf(group) ?? []).toSorted()
    if (leaders.length === 0) throw new Error(`topic ${topic} has no leader`)
    const statuses = await Promise.all(leaders.map((address) => readStatus(admin, address)))
    const sum = (of: (status: NodeStatus) => number | undefined): number =>
      statuses.reduce((total, status) => total + (of(status) ?? 0), 0)
    const silent = leaders.find((_, at) => statuses[at]?.mainThreadCpuMs === undefined)
    if (silent !== undefined) {
      throw new Error(`${silent} does not report its CPU time; that needs a RaftMQ node in a process of its own`)
    }
    return {
      leadership: statuses.map(({ bootTimestamp, term }, at) => [leaders[at], bootTimestamp, term]).join(),
      cpuMs: sum((status) => status.mainThreadCpuMs),
      nowMs: sum((status) => status.nowMs),
      messages: sum((status) => status[COUNTERS[counted]]),
    }
  }
  const before = await read().catch(errorMessage)
  return async () => {
    if (typeof before === 'string') return { unavailable: before }
    const after = await read().catch(errorMessage)
    if (typeof after === 'string') return { unavailable: after }
    if (after.leadership !== before.leadership) return { unavailable: 'a leader changed during the run' }
    const messages = after.messages - before.messages
    const cpuMs = after.cpuMs - before.cpuMs
    if (!(messages > 0 && cpuMs > 0)) {
      return { unavailable: `the leaders counted ${messages} messages in ${cpuMs} ms of CPU time` }
    }
    return {
      microsPerMessage: (1_000 * cpuMs) / messages,
      busyPercent: (100 * cpuMs) / (after.nowMs - before.nowMs),
      messagesPerSecondPerCore: (1_000 * messages) / cpuMs,
    }
  }
}
