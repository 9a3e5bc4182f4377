/** Formats numbers and tables for reports. */
import { markdownTable as formatMarkdownTable } from 'markdown-table'
import { spreadOf } from './statistics.ts'

export type Rows = readonly [head: readonly string[], ...body: (readonly string[])[]]

/** Formats a number with thousands separators and a precision that suits its magnitude. */
export function formatNumber(value: number): string {
  const size = Math.abs(value)
  if (Number.isInteger(value) || size >= 1000) return Math.round(value).toLocaleString('en-US')
  return value.toFixed(size >= 100 ? 0 : size >= 10 ? 1 : 2)
}

/** The number that a reader of `formatNumber` sees. Text that compares printed numbers must calculate with these. */
export const asPrinted = (value: number): number => Number(formatNumber(value).replaceAll(',', ''))

/** Formats samples as `median (min–max)`, or as the value if there is only one. */
export function spreadText({ values, unit }: { readonly values: readonly number[]; readonly unit: string }): string {
  const { median, min, max } = spreadOf(values)
  const spread =
    values.length === 1 ? formatNumber(median) : `${formatNumber(median)} (${formatNumber(min)}–${formatNumber(max)})`
  return `${spread} ${unit}`.trimEnd()
}

/** Null stands for a group that has no mode. */
export const modeText = (mode: { readonly flush: string; readonly replication: string } | null): string =>
  mode === null ? 'stock RocketMQ' : `${mode.flush} flush, ${mode.replication} replication`

/** Formats rows as a Markdown table. The first row is the header. */
export function markdownTable(rows: readonly (readonly string[])[]): string {
  return formatMarkdownTable(
    rows.map((row) => row.map((cell) => cell.replaceAll('|', '\\|'))),
    { alignDelimiters: false },
  )
}

export const escapeHtml = (content: string): string =>
  content.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;').replaceAll('"', '&quot;')

/** XML cannot represent most control characters, and error messages come from other programs. */
export const escapeXml = (text: string): string => escapeHtml(text.replace(/[\p{Cc}\p{Cs}\uFFFE\uFFFF]/gu, ' '))
