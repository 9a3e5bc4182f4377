import { Violation } from '../../testkit/checkers/violation.ts'
import type { Cluster } from './cluster.ts'
import type { DeclaredLoss } from './declared-loss.ts'
import type { Sent } from './ledger.ts'

/**
 * Checks that messages lost in a failover are saved in the `lost` directory of the node that acknowledged them, unless
 * that disk may have lost them too.
 */
export function expectSetAside({ machines, modes }: Pick<Cluster, 'machines' | 'modes'>, lost: readonly Sent[]): void {
  const isExcused = machines.some(({ disk, isGone }) => disk.isReplacement || disk.isRotten || isGone)
  if (modes.wasAsync.flush || isExcused) return
  const files = machines.flatMap(({ disk }) => [...disk.names].filter(([path]) => path.includes('/lost/')))
  const wrong = lost.find(({ id }) => !files.some(([, { bytes }]) => bytes.includes(`${id} `)))
  if (wrong === undefined) return
  throw new Violation(
    'lost-not-saved',
    `${wrong.id}, acknowledged at ${wrong.place}, was lost and is not in any lost directory`,
  )
}

/** Extracts the term from a file name in the `lost` directory. */
const LOST_TERM = /\/lost\/\d+-(\d+)-/

/**
 * Whether every node has reported each term for which it saved lost messages. Removed nodes and nodes with a corrupted
 * or replaced disk are exempt.
 */
export function isAllTold({ machines }: Pick<Cluster, 'machines'>, { toldBy }: DeclaredLoss): boolean {
  return machines.every(({ id, disk, isGone }) => {
    const isExcused = isGone || disk.isReplacement || disk.isRotten
    const terms = [...disk.names.keys()].flatMap((path) => LOST_TERM.exec(path)?.[1] ?? [])
    return isExcused || terms.every((term) => toldBy.has(`${id} ${term}`))
  })
}
