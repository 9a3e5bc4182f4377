/** Counts elections by the leader's term. */
import { present } from '../src/lib/assert.ts'
import type { Heal, FaultContext } from './scenario.ts'

/** Acknowledgements to wait for after healing, so that any election caused by the healing has happened. */
const SETTLED_AFTER_ACKS = 500

interface LeaderSource {
  waitForLeader(): Promise<{ readonly status: { readonly term: number } | undefined }>
}

export async function termOf(cluster: LeaderSource): Promise<number> {
  return present((await cluster.waitForLeader()).status, "the leader's status").term
}

/** Wraps a fault so that it fails if the term rises by more than `maxElections` before traffic has recovered. */
export function limitElections<S extends Pick<FaultContext, 'acknowledged'> & { readonly cluster: LeaderSource }>(
  maxElections: number,
  fault: (context: S) => Promise<Heal>,
): (context: S) => Promise<Heal> {
  return async (context) => {
    const before = await termOf(context.cluster)
    const heal = await fault(context)
    return async () => {
      await heal()
      await context.acknowledged(SETTLED_AFTER_ACKS)
      const now = await termOf(context.cluster)
      if (now > before + maxElections) throw new Error(`the term rose from ${before} to ${now}`)
    }
  }
}
