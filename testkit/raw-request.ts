import { connect } from 'node:net'
import { decodeFrame, frameSplitter, type CapturedFrame } from './frames.ts'

/** Sends one raw request on a new connection, for cases that no stock client covers. */
export async function sendRaw(
  address: string,
  code: number,
  fields: Readonly<Record<string, string | number | boolean>> = {},
  body: string | Buffer = '',
  timeoutMs = 30_000,
  version = 479,
): Promise<CapturedFrame> {
  const at = address.lastIndexOf(':')
  const header = Buffer.from(
    JSON.stringify({
      code,
      flag: 0,
      language: 'OTHER',
      opaque: 1,
      serializeTypeCurrentRPC: 'JSON',
      version,
      extFields: Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, String(value)])),
    }),
  )
  const content = typeof body === 'string' ? Buffer.from(body) : body
  const frame = Buffer.alloc(8 + header.length + content.length)
  frame.writeUInt32BE(frame.length - 4, 0)
  frame.writeUInt32BE(header.length, 4)
  header.copy(frame, 8)
  content.copy(frame, 8 + header.length)
  return new Promise((resolve, reject) => {
    const socket = connect({ host: address.slice(0, at), port: Number(address.slice(at + 1)) })
    const timer = setTimeout(
      () => socket.destroy(new Error(`${address} did not respond to request ${code} within ${timeoutMs / 1_000} s`)),
      timeoutMs,
    )
    const done = (): void => {
      clearTimeout(timer)
      socket.destroy()
    }
    socket.on(
      'data',
      frameSplitter((bytes) => {
        resolve(decodeFrame(bytes))
        done()
      }),
    )
    socket.once('error', reject)
    socket.once('close', () => {
      clearTimeout(timer)
      reject(new Error(`${address} closed the connection during request ${code}`))
    })
    socket.write(frame, () => {})
  })
}
