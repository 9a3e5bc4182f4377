import { argument } from './arguments.ts'

export const TIME_FORMS =
  'an ISO 8601 time that exists: local, such as 2026-01-31 or 2026-01-31T12:00, or with Z or an offset such as +08:00, which a time needs if daylight saving time skips or repeats it'

const OFFSET_MINUTES_MAX = 14 * 60
const MINUTE_MS = 60_000
const DAY_MS = 86_400_000

/** ISO 8601 also has forms such as 2026 and 10:00, which are more likely mistakes. */
const DATE = String.raw`(\d{4}-\d\d-\d\d)`
const TIME = String.raw`(\d\d)(?::?(\d\d)(?::?(\d\d)(?:[.,](\d+))?)?)?`
const OFFSET = String.raw`(Z|([+-])(\d\d)(?::?([0-5]\d))?)`
const DATE_TIME = new RegExp(`^${DATE}(?:[ T]${TIME}${OFFSET}?)?$`, 'i')

/** Undefined unless the text names exactly one instant. Without an offset, it is local time. */
export function parseTime(text: string): Date | undefined {
  const [, date, hour = '00', minute = '00', second = '00', fraction = '0', offset, sign, hours = 0, minutes = 0] =
    DATE_TIME.exec(text) ?? []
  const wallMs = Date.parse(`${date}T${hour}:${minute}:${second}.${fraction}Z`)
  // `Date` takes February 30 for a day in March.
  if (Number.isNaN(wallMs) || !new Date(`${date}T00:00Z`).toISOString().startsWith(`${date}`)) return undefined
  if (offset === undefined) return localTime(wallMs)
  const offsetMinutes = Number(hours) * 60 + Number(minutes)
  if (offsetMinutes > OFFSET_MINUTES_MAX) return undefined
  return new Date(wallMs + (sign === '-' ? 1 : -1) * offsetMinutes * MINUTE_MS)
}

const offsetMsAt = (atMs: number): number => new Date(atMs).getTimezoneOffset() * MINUTE_MS

/**
 * The only instant at which local clocks show what UTC shows at `wallMs`. `Temporal` would take a zone such as
 * `TZ=CST-8` for UTC, and some builds of Node.js lack it.
 */
function localTime(wallMs: number): Date | undefined {
  const offsetsMs = new Set([wallMs - DAY_MS, wallMs + DAY_MS].map(offsetMsAt))
  const [offsetMs, other] = offsetsMs.values().filter((each) => offsetMsAt(wallMs + each) === each)
  return offsetMs === undefined || other !== undefined ? undefined : new Date(wallMs + offsetMs)
}

export const timeArgument = argument({ allowed: TIME_FORMS, fromText: parseTime })

/**
 * The first instant after a range that ends at the text. A time with seconds is usually copied from a message, so the
 * range includes all that its digits cover. A date or a minute is a boundary.
 */
function parseEndTime(text: string): Date | undefined {
  const time = parseTime(text)
  const seconds = /[ T]\d\d:?\d\d:?\d\d(?:[.,](\d{1,3}))?/i.exec(text)
  return time && seconds ? new Date(time.getTime() + 10 ** (3 - (seconds[1]?.length ?? 0))) : time
}

export const endTimeArgument = argument({ allowed: TIME_FORMS, fromText: parseEndTime })
