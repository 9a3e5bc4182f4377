/** Failed sends, counted by reason. */
import * as z from 'zod/mini'
import { formatNumber } from '../../src/tools/report/text.ts'

/** A reason starts with `refused: ` if the message was certainly not stored, and otherwise with `unknown: `. */
export const Failures = z.record(z.string(), z.number())
export type Failures = z.infer<typeof Failures>

const REASON_CHARS = 260

export function countOf(failures: Failures, outcome?: 'refused' | 'unknown'): number {
  return Object.entries(failures).reduce(
    (sum, [reason, count]) => sum + (reason.startsWith(outcome ?? '') ? count : 0),
    0,
  )
}

export function sumOf(all: readonly Failures[]): Failures {
  const sum: Failures = {}
  for (const [reason, count] of all.flatMap((one) => Object.entries(one))) sum[reason] = (sum[reason] ?? 0) + count
  return sum
}

/** Numbers are replaced, so that errors that differ only in a size, a time or an address count as one. */
export const reasonOf = (outcome: 'refused' | 'unknown', text: string): string =>
  `${outcome}: ${text.slice(0, REASON_CHARS).replaceAll(/\d+/g, 'N')}`

/** The most frequent reason comes first. */
export function failuresText(failures: Failures): string {
  const sorted = Object.entries(failures).toSorted(([, a], [, b]) => b - a)
  return sorted.map(([reason, count]) => `${formatNumber(count)} × \`${reason.replaceAll('`', "'")}\``).join('; ')
}

/** A Markdown list of the subjects that have failures, as a paragraph, or nothing if none has. */
export function failureList(subjects: readonly (readonly [name: string, Failures])[]): string[] {
  const items = subjects.flatMap(([name, failures]) =>
    countOf(failures) === 0 ? [] : `- ${name}: ${failuresText(failures)}`,
  )
  return items.length === 0 ? [] : ['**Failed sends:**', items.join('\n')]
}
