/** The network and disk conditions that a comparison injects into its nodes. */
import type { Subject } from './setups.ts'

export interface Conditions {
  /** Added to every round trip between two nodes. Clients are not delayed. */
  readonly rttMs: number
  /** Added to every fsync of the log. */
  readonly fsyncMs: number
}

/** Typical values: availability zones of one cloud region, the two coasts of a continent, and a hard disk. */
export const PROFILES = {
  local: { rttMs: 0, fsyncMs: 0 },
  'cross-zone': { rttMs: 2, fsyncMs: 0 },
  'cross-region': { rttMs: 60, fsyncMs: 0 },
  'slow-disk': { rttMs: 0, fsyncMs: 10 },
} as const satisfies Record<string, Conditions>

export const DEFAULT_PROFILE = 'cross-zone'

/** Beyond these, the default election and send timeouts would dominate the results. */
export const MAX_CONDITIONS: Conditions = { rttMs: 200, fsyncMs: 100 }

/** One sentence that says what was injected. */
export function conditionsText({
  rttMs,
  fsyncMs,
  nodes,
  running,
}: Conditions & Pick<Subject, 'nodes' | 'running'>): string {
  if (running !== undefined) return `The running group ${running.broker}, on its own disks and network.`
  const [profile = 'custom'] =
    Object.entries(PROFILES).find(([, known]) => known.rttMs === rttMs && known.fsyncMs === fsyncMs) ?? []
  const injected = [
    ...(rttMs > 0 && nodes > 1 ? [`${rttMs} ms per round trip between nodes`] : []),
    ...(fsyncMs > 0 ? [`${fsyncMs} ms per fsync`] : []),
  ]
  if (injected.length > 0) {
    return `Profile ${profile}: one machine, with an injected delay of ${injected.join(' and ')}.`
  }
  return `Profile ${profile}: one machine with no injected delay${nodes > 1 ? ', so replication is faster than on a real network' : ''}.`
}
