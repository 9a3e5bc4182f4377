/** Formats numbers and times. An unknown value is shown as a dash. */
import type { Mode } from './api.ts'
import { language, t } from './i18n/index.ts'

export const NONE = '–'

const optional =
  (format: (value: number) => string) =>
  (value: number | null | undefined): string =>
    value === null || value === undefined ? NONE : format(value)

// English and Chinese group digits alike.
const integer = new Intl.NumberFormat('en', { maximumFractionDigits: 0 })
const short = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 })
const abbreviated = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 })

export const count = optional((value) => integer.format(value))
export const compact = optional((value) => abbreviated.format(value))
export const percent = optional((ratio) => `${Math.round(ratio * 100)}%`)

export const bytes = optional((value) => {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, value)) / 10))
  return `${short.format(value / 1024 ** power)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`
})

export const duration = optional((ms) => {
  if (ms < 1_000) return `${short.format(ms)} ms`
  if (ms < 120_000) return `${short.format(ms / 1_000)} s`
  if (ms < 7_200_000) return `${Math.round(ms / 60_000)} min`
  return ms < 172_800_000 ? `${Math.round(ms / 3_600_000)} h` : `${Math.round(ms / 86_400_000)} d`
})

const pad = (value: number, digits = 2): string => String(value).padStart(digits, '0')

export const clock = optional((ms) => {
  const date = new Date(ms)
  return `${pad(date.getHours())}:${pad(date.getMinutes())}:${pad(date.getSeconds())}`
})

/** Local time as `2025-01-31 14:05:09`. Unlike Intl, it does not throw for a timestamp that is out of range. */
export const dateTime = optional((ms) => {
  const date = new Date(ms)
  if (Number.isNaN(date.getTime())) return String(ms)
  return `${date.getFullYear()}-${pad(date.getMonth() + 1)}-${pad(date.getDate())} ${clock(ms)}`
})

export const preciseTime = optional((ms) => `${dateTime(ms)}.${pad(Math.abs(Math.trunc(ms % 1_000)), 3)}`)

/** The value of a `datetime-local` input. */
export const dateTimeInput = (ms: number): string => dateTime(ms).replace(' ', 'T')

export const relativeTime = optional((ms) => {
  const seconds = (ms - Date.now()) / 1_000
  const units = [
    ['day', 86_400],
    ['hour', 3_600],
    ['minute', 60],
  ] as const
  const [unit, size] = units.find(([, size]) => Math.abs(seconds) >= size) ?? ['second', 1]
  return new Intl.RelativeTimeFormat(language(), { numeric: 'auto', style: 'short' }).format(
    Math.round(seconds / size),
    unit,
  )
})

export const flushLabel = (flush: Mode['flush']): string => (flush === 'sync' ? t('Sync flush') : t('Async flush'))

export const replicationLabel = (replication: Mode['replication']): string =>
  replication === 'sync' ? t('Sync replication') : t('Async replication')

export const modeLabel = (mode: Mode | null): string =>
  mode === null ? NONE : `${flushLabel(mode.flush)} · ${replicationLabel(mode.replication)}`

/** Replaces control and bidirectional formatting characters, which could hide or reorder text, with visible escapes. */
export const visible = (text: string): string =>
  text.replace(
    /(?![\t\n]|\r\n)[\p{Cc}\p{Bidi_Control}]/gu,
    (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, '0')}`,
  )

/** The age of the oldest unread message, which is 0 if there is none. */
export const lagAge = (ms: number | null): string => duration(ms === 0 ? null : ms)
