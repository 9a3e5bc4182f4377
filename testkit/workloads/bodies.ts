/** Self-verifying message bodies: the whole body is derived from the message id, which includes the body length. */
import { Violation } from '../checkers/violation.ts'

/** For example, `m12x200` is message 12 of workload `m`, with a 200-byte body. */
export function idFor(workload: string, number: number, bytes: number): string {
  return `${workload}${number}x${bytes}`
}

/** Returns the body length encoded in the id. */
export function bytesOf(id: string): number {
  return Number(id.slice(id.lastIndexOf('x') + 1))
}

export function bodyOf(id: string): Buffer {
  const bytes = bytesOf(id)
  return Buffer.from(`${id} ${id.repeat(bytes)}`.slice(0, bytes))
}

/** Extracts the id. Throws if the body does not match it. */
export function idOf(body: Buffer): string {
  const text = body.toString()
  const id = text.slice(0, text.indexOf(' '))
  if (!/^[a-z]+\d+x\d+$/.test(id) || !bodyOf(id).equals(body)) {
    throw new Violation('content', `message body differs from the one sent: ${text}`)
  }
  return id
}
