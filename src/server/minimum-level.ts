/** Raises an old group to the lowest feature level that this release writes. */
import type { Proposals } from '../broker/foundation/common/ports.ts'
import { type FeatureLevel, featureLevelCommands } from '../broker/foundation/metadata/feature-level.ts'
import type { Leadership } from '../broker/foundation/replication/leadership.ts'
import { MINIMUM_LEVEL } from '../domain/feature-levels.ts'
import type { Clock } from '../lib/clock.ts'
import { errorMessage } from '../lib/errors.ts'
import type { Log } from '../lib/log.ts'

interface MinimumLevelDeps {
  readonly featureLevel: FeatureLevel
  /** False if the tables hold data that only an earlier release can serve (`ReplicatedTable.unsupported`). */
  readonly isSupported: () => boolean
  readonly proposals: Proposals
  readonly leadership: Leadership
  readonly clock: Clock
  readonly log: Log
}

const RETRY_DELAY_MS = 500

/**
 * Call it before any service listens to `leadership`. The new level is then the first proposal of the term, which it
 * must be: services write its formats at once, and some tables apply an entry by the level that precedes it.
 */
export function keepMinimumLevel({ featureLevel, isSupported, proposals, leadership, clock, log }: MinimumLevelDeps) {
  let raisingTerm: number | undefined
  function raise(): void {
    const { current, isInitialized } = featureLevel
    if (!leadership.isReady || !isInitialized || current >= MINIMUM_LEVEL || raisingTerm === leadership.term) return
    // No member needs to be asked, because the handshake refuses those that do not support the minimum. A leader with
    // unsupported data is about to stop, and must leave the group at a level that the earlier release still opens.
    if (!isSupported()) return
    raisingTerm = leadership.term
    log.info({ from: current, to: MINIMUM_LEVEL }, 'raising the feature level to the lowest that this release writes')
    proposals.command(featureLevelCommands.finalize(MINIMUM_LEVEL)).catch((error: unknown) => {
      log.warn({ reason: errorMessage(error) }, 'cannot raise the feature level, retrying')
      raisingTerm = undefined
      clock.after(RETRY_DELAY_MS, raise)
    })
  }
  leadership.onChange(raise)
}
