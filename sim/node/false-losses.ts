/** A group must not declare the loss of messages that it has acknowledged in the default mode. */
import type { Period } from '../../src/tools/history/allowed-losses.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import { WALL_START_MS } from '../runtime/process-clock.ts'
import { countCheck } from '../skipped-checks.ts'
import type { Cluster } from './cluster.ts'
import type { DeclaredLoss } from './declared-loss.ts'
import type { History } from './history.ts'
import { savedFiles } from './lost-directory.ts'
import { BROKER } from './machine.ts'

type Observer = Pick<Cluster, 'machines' | 'modes' | 'electedMs' | 'scheduler' | 'counts'>

/** Untrusted logs and corrupt disks can lose messages in any mode, so a run that has them is not judged. */
export function expectNoFalseLoss(
  cluster: Observer,
  { isUntrusted, losses }: DeclaredLoss,
  history: Pick<History, 'durableIds' | 'sendTimeOf'>,
): void {
  const mayLoseInAnyMode = isUntrusted || cluster.machines.some(({ disk }) => disk.isCorrupted)
  if (countCheck(cluster.counts, 'false losses', mayLoseInAnyMode)) return
  // On the scheduler's clock. Time may have been skipped before the next election, or after it.
  const endOf = (term: number): Period => {
    const untilMs = cluster.electedMs(BROKER, term + 1) - WALL_START_MS
    return { fromMs: untilMs - cluster.scheduler.skippedMs, untilMs }
  }
  for (const { term, bytes } of cluster.machines.flatMap(savedFiles)) {
    // A deposed leader may not know of a later switch, and saves the failed attempts that it still receives.
    const id = history.durableIds.find(
      (one) => history.sendTimeOf(one).fromMs < endOf(term).fromMs && bytes.includes(`${one} `),
    )
    if (id === undefined) continue
    throw new Violation('false-loss', `${id} was acknowledged in the default mode, and saved as lost`)
  }
  for (const { node, term, messages } of losses.flatMap(({ found }) => found?.reports ?? [])) {
    if (messages === 0 || cluster.modes.wasReplicationAsync(endOf(term))) continue
    throw new Violation('false-loss', `${node} reports a loss of term ${term}, which ended with sync replication`)
  }
}
