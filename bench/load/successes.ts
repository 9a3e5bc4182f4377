/** The least that answers RocketMQ's requests: each is a success, whatever it asks. For what stands in for a broker. */
import type { Socket } from 'node:net'

const SUCCESS = successFrame()
/** Of a frame whose header has the binary form. */
const OPAQUE_AT = 13
const OPAQUE_NAME = Buffer.from('"opaque":')
const ZERO = 0x30

/** Calls `take` with the whole frames that a read has brought, and with their answers. */
export function onRequests(socket: Socket, take: (requests: Buffer, answers: Buffer) => void): void {
  let rest: Buffer = Buffer.alloc(0)
  socket.on('data', (chunk: Buffer) => {
    const data = rest.length === 0 ? chunk : Buffer.concat([rest, chunk])
    let count = 0
    for (let at = 0; data.length - at >= 4 && data.length - at >= 4 + data.readUInt32BE(at); count++)
      at += 4 + data.readUInt32BE(at)
    const answers = Buffer.allocUnsafe(count * SUCCESS.length)
    let at = 0
    for (let to = 0; to < answers.length; to += SUCCESS.length) {
      SUCCESS.copy(answers, to)
      const isJson = data[at + 4] === 0
      answers.writeInt32BE(isJson ? opaqueOfJson(data, at) : data.readInt32BE(at + OPAQUE_AT), to + OPAQUE_AT)
      at += 4 + data.readUInt32BE(at)
    }
    rest = data.subarray(at)
    if (count > 0) take(data.subarray(0, at), answers)
  })
}

/** Looked for from the header's end, where it stands: `JSON.parse` would make objects of all of it. */
function opaqueOfJson(data: Buffer, at: number): number {
  const headerEnd = at + 8 + (data.readUInt32BE(at + 4) & 0xffffff)
  let opaque = 0
  for (let place = data.lastIndexOf(OPAQUE_NAME, headerEnd) + OPAQUE_NAME.length; ; place++) {
    const digit = (data[place] ?? 0) - ZERO
    if (digit < 0 || digit > 9) return opaque
    opaque = opaque * 10 + digit
  }
}

function successFrame(): Buffer {
  const fields: [string, string][] = [
    ['msgId', '7F00000100002A9F0000000000001234'],
    ['queueId', '3'],
    ['queueOffset', '123456789'],
    ['transactionId', '7F00000100002A9F0000000000001234'],
    ['MSG_REGION', 'DefaultRegion'],
    ['TRACE_ON', 'true'],
  ]
  const ext = Buffer.concat(
    fields.map(([name, value]) => {
      const pair = Buffer.alloc(6 + name.length + value.length)
      pair.writeUInt16BE(name.length, 0)
      pair.write(name, 2)
      pair.writeInt32BE(value.length, 2 + name.length)
      pair.write(value, 6 + name.length)
      return pair
    }),
  )
  const frame = Buffer.alloc(8 + 21 + ext.length)
  frame.writeInt32BE(frame.length - 4, 0)
  frame.writeInt32BE((1 << 24) | (21 + ext.length), 4)
  frame.writeInt32BE(1, 17)
  frame.writeInt32BE(ext.length, 25)
  ext.copy(frame, 29)
  return frame
}
