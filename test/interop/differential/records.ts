/** A record from a pull or POP response, decoded independently of the code under test. */

export interface DecodedRecord {
  readonly queueId: number
  readonly queueOffset: number
  readonly offset: number
  readonly sysFlag: number
  readonly reconsumeTimes: number
  readonly body: string
  readonly topic: string
  readonly properties: ReadonlyMap<string, string>
}

export function recordsIn(bytes: Buffer): DecodedRecord[] {
  const records: DecodedRecord[] = []
  for (let at = 0; at + 4 <= bytes.length; at += bytes.readInt32BE(at)) records.push(recordAt(bytes, at))
  return records
}

/** Formats the records as `body@queueOffset`, in response order. */
export function describeRecords(bytes: Buffer): string {
  return `messages=[${recordsIn(bytes)
    .map(({ body, queueOffset }) => `${body}@${queueOffset}`)
    .join(' ')}]`
}

/** Assumes IPv4 hosts: both sides run on loopback. */
function recordAt(bytes: Buffer, at: number): DecodedRecord {
  const isV2 = bytes.readUInt32BE(at + 4) === 0xdaa320ab
  const bodyEnd = at + 88 + bytes.readInt32BE(at + 84)
  const topicAt = bodyEnd + (isV2 ? 2 : 1)
  const topicEnd = topicAt + (isV2 ? bytes.readUInt16BE(bodyEnd) : bytes.readUInt8(bodyEnd))
  const text = bytes.toString('utf8', topicEnd + 2, topicEnd + 2 + bytes.readUInt16BE(topicEnd))
  const pairs = text.split('\u0002').filter((pair) => pair !== '')
  return {
    queueId: bytes.readInt32BE(at + 12),
    queueOffset: Number(bytes.readBigInt64BE(at + 20)),
    offset: Number(bytes.readBigInt64BE(at + 28)),
    sysFlag: bytes.readInt32BE(at + 36),
    reconsumeTimes: bytes.readInt32BE(at + 72),
    body: bytes.toString('utf8', at + 88, bodyEnd),
    topic: bytes.toString('utf8', topicAt, topicEnd),
    properties: new Map(pairs.map((pair) => split(pair))),
  }
}

function split(pair: string): [name: string, value: string] {
  const at = pair.indexOf('\u0001')
  return at < 0 ? [pair, ''] : [pair.slice(0, at), pair.slice(at + 1)]
}
