/** Elections, counted by the term of who leads. */
import { present } from '../src/lib/assert.ts'
import type { Heal, Scene } from './scenario.ts'

/** So many acknowledgements after the healing an election that it causes has happened. */
const SETTLED_AFTER_ACKS = 500

interface Led {
  waitForLeader(): Promise<{ readonly status: { readonly term: number } | undefined }>
}

export async function termOf(cluster: Led): Promise<number> {
  return present((await cluster.waitForLeader()).status, 'a leader says its term').term
}

/** The fault, and a failure where the term rises by more than `most` until it is healed and messages are acknowledged. */
export function electing<S extends Pick<Scene, 'acknowledged'> & { readonly cluster: Led }>(
  most: number,
  fault: (scene: S) => Promise<Heal>,
): (scene: S) => Promise<Heal> {
  return async (scene) => {
    const before = await termOf(scene.cluster)
    const heal = await fault(scene)
    return async () => {
      await heal()
      await scene.acknowledged(SETTLED_AFTER_ACKS)
      const now = await termOf(scene.cluster)
      if (now > before + most) throw new Error(`the term rose from ${before} to ${now}`)
    }
  }
}
