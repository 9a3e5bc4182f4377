/** What an endurance run changes in its nodes, so that their resources level off soon and can be measured. */
import { join } from 'node:path'
import type { NodePlan } from '../../src/local-cluster/cluster-plan.ts'

export const SMALL_LIMITS = Object.entries({
  maxStateBytes: String(8 * 2 ** 20),
  // Fewer keys could be evicted between the two sends of a message.
  deduplicationMaxKeys: '4000',
  tailCacheBytes: String(2 ** 19),
  tierCacheBytes: String(2 ** 20),
})

export const probeFileOf = ({ dir }: NodePlan): string => join(dir, 'memory.json')

export const probeEnvironment = (plan: NodePlan): Readonly<Record<string, string>> => ({
  NODE_OPTIONS: `${process.env['NODE_OPTIONS'] ?? ''} --import=${new URL('probe.ts', import.meta.url).href}`,
  RAFTMQ_PROBE_FILE: probeFileOf(plan),
})
