/**
 * The names under which a record of the topic `MQTT` is listed (`LogicalQueues.readAny`), and those by which a topic
 * filter finds it. The MQTT topic `a/b/c` is listed under:
 *
 *     a/b/c          the topic, for a filter without wildcards
 *     a/#  a/b/#     each prefix, for the levels before a filter's first wildcard
 *     +1/b  +2/c     each level but the first, for the levels after a `+`
 *     #3             the number of levels, for a filter without `#`
 */
import { isString, recordOf } from '../lib/guards.ts'
import { tryParseJson } from '../lib/json.ts'
import { parseProperties, type Properties, PropertyName } from './properties.ts'
import { recordBody, recordProperties, recordPropertiesStart, recordSize } from './record.ts'

export const MQTT_TOPIC_PROPERTY = 'MQTT_TOPIC'
/**
 * The body starts with this many bytes of JSON, which hold the MQTT properties because they do not fit in the record's.
 */
export const MQTT_HEADER_PROPERTY = 'MQTT_HEADER_BYTES'
/** These two describe the publisher's connection, not the message. */
export const MQTT_CLIENT_ID_PROPERTY = 'MQTT_CLIENT_ID'
export const MQTT_AFTER_PROPERTY = 'MQTT_AFTER'

/** Deeper levels have no names, which limits what a message costs. */
const LISTED_LEVELS = 12
const NAME_LENGTH_MAX = 256
const isFields = recordOf(isString)

/** A header has a dozen fields. */
const HEADER_VALUES_MAX = 32
const QUOTE = 0x22
const BACKSLASH = 0x5c
const VALUE_STARTS: ReadonlySet<number> = new Set(Buffer.from(',[{'))

/**
 * Parses JSON. Undefined if `text` is invalid or has more than `valuesMax` values, because parsing megabytes of small
 * values would take a second.
 */
export function parseJson(text: string, valuesMax: number): unknown {
  let isInString = false
  for (let at = 0, values = 0; at < text.length; at++) {
    const code = text.charCodeAt(at)
    if (code === QUOTE) isInString = !isInString
    else if (code === BACKSLASH) at++
    else if (!isInString && code > QUOTE && VALUE_STARTS.has(code) && ++values > valuesMax) return undefined
  }
  return tryParseJson(text)
}

/**
 * `fields` are the properties of the record, or those of its header. A RocketMQ producer may have written it, so
 * `topic` may be empty or invalid.
 */
export function mqttContentOf(record: Buffer): {
  topic: string
  fields: Properties
  body: Buffer
} {
  let fields = parseProperties(recordProperties(record, 0).toString())
  let body = recordBody(record, 0)
  const headerBytes = Number(fields.get(MQTT_HEADER_PROPERTY) ?? 0)
  if (headerBytes > 0) {
    const header = parseJson(body.subarray(0, headerBytes).toString(), HEADER_VALUES_MAX)
    fields = new Map(isFields(header) ? Object.entries(header) : [])
    body = body.subarray(headerBytes)
  }
  return { topic: fields.get(MQTT_TOPIC_PROPERTY) ?? fields.get(PropertyName.TAGS) ?? '', fields, body }
}

const TOPIC_PAIR = `\u0002${MQTT_TOPIC_PROPERTY}\u0001`

/** Like `mqttContentOf`, without the time that parsing every property takes. */
export function mqttTopicOf(record: Buffer): string {
  const text = record.toString('utf8', recordPropertiesStart(record, 0), recordSize(record, 0))
  const start = text.lastIndexOf(TOPIC_PAIR) + TOPIC_PAIR.length
  const end = text.indexOf('\u0002', start)
  const isPlain = start >= TOPIC_PAIR.length && end > start && !text.includes(MQTT_HEADER_PROPERTY)
  return isPlain ? text.slice(start, end) : mqttContentOf(record).topic
}

/**
 * Shortens a long name to its start and end. Two topics may then share a name, which only makes their readers examine
 * more messages.
 */
const shortened = (name: string): string =>
  name.length <= NAME_LENGTH_MAX ? name : name.slice(0, NAME_LENGTH_MAX / 2) + name.slice(-NAME_LENGTH_MAX / 2)
const prefixName = (levels: readonly string[], count: number): string => `${levels.slice(0, count).join('/')}/#`
const levelName = (depth: number, level: string): string => `+${depth}/${level}`
const depthName = (levels: readonly string[]): string => `#${levels.length}`
/** Splits a topic or filter into at most `LISTED_LEVELS + 1` levels. That count stands for any deeper topic too. */
const levelsOf = (text: string): string[] => text.split('/', LISTED_LEVELS + 1)

/** The names under which a record of the topic `MQTT` is listed. They depend only on the bytes of the record. */
export function mqttNames(record: Buffer): readonly string[] {
  const topic = mqttTopicOf(record)
  if (topic === '') return []
  const levels = levelsOf(topic)
  const names = [shortened(topic), depthName(levels)]
  for (let depth = 1, length = 0; depth < levels.length; depth++) {
    length += (levels[depth - 1] ?? '').length + 1
    names.push(shortened(`${topic.slice(0, length)}#`))
    if (depth < LISTED_LEVELS) names.push(shortened(levelName(depth, levels[depth] ?? '')))
  }
  return names
}

/**
 * Every message that matches `filter` is listed under all names of one of these lists. Undefined if the filter names no
 * level and ends with `#`.
 */
export function namesOfFilter(filter: string): (readonly string[])[] | undefined {
  const levels = levelsOf(filter)
  const wildcard = levels.findIndex((level) => level === '+' || level === '#')
  if (!/[+#]/.test(filter)) return [[shortened(filter)]]
  const known = wildcard < 0 ? LISTED_LEVELS : wildcard
  const prefix = known === 0 ? [] : [shortened(prefixName(levels, known))]
  // `a/#` also matches `a`.
  if (levels[wildcard] === '#') return known === 0 ? undefined : [prefix, [shortened(filter.slice(0, -2))]]
  const names = levels.flatMap((level, depth) =>
    depth < known || depth >= LISTED_LEVELS || level === '+' || level === '#' ? [] : shortened(levelName(depth, level)),
  )
  names.push(...prefix)
  if (!filter.endsWith('#')) names.push(depthName(levels))
  return names.length === 0 ? undefined : [names]
}
