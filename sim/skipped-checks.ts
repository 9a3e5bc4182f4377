/** Counts the seeds that give up a check after a possible loss, so that a campaign cannot pass without running it. */
import type { Counts, CountsByName } from './runtime/counts.ts'
import { SEEDS_WITH } from './seed-run.ts'

const REACHED = 'seeds that reach the check of '
const SKIPPED = `${SEEDS_WITH}a possible loss that ends the check of `
/** Among fewer seeds, the majority would be a matter of chance. */
const JUDGED_SEEDS_MIN = 20

/** Returns `isSkipped`. A seed that skips a check once counts as one that skips it. */
export function countCheck(counts: Counts, name: string, isSkipped: boolean): boolean {
  if (counts.of(REACHED + name) === 0) counts.add(REACHED + name)
  if (isSkipped && counts.of(SKIPPED + name) === 0) counts.add(SKIPPED + name)
  return isSkipped
}

/** Throws if most of the seeds that have reached a check have skipped it. `sums` are the counts of a campaign. */
export function judgeSkippedChecks(scope: string, sums: CountsByName): void {
  const lines = Object.entries(sums).flatMap(([key, reached]) => {
    const name = key.slice(REACHED.length)
    const skipped = sums[SKIPPED + name] ?? 0
    if (!key.startsWith(REACHED) || reached < JUDGED_SEEDS_MIN || 2 * skipped <= reached) return []
    return `✗ ${skipped} of ${reached} ${scope} seeds skipped the check of ${name}; make it tell what a loss excuses`
  })
  if (lines.length > 0) throw new Error(lines.join('\n'))
}
