/**
 * How a remoting connection spans two threads (docs/internals/runtime.md). The I/O thread (`thread-server.ts`) reads
 * and writes the frames, decodes the headers and checks the signatures. The main thread (`handed-connection.ts`) makes
 * every decision. The first argument of each notice is the id of the connection.
 */
import { notice } from '../net/threads/channel.ts'
import type { RemotingCommand } from './command.ts'
import type { HeaderRecord } from './fields.ts'
import type { HeaderSchema } from './header.ts'

/** What an I/O thread decodes for the router of the main thread. */
export interface Decoding {
  /** The schema with which the route of a request code decodes its header. */
  readonly schemaOf: (code: number) => HeaderSchema<unknown> | undefined
  /** The fields that are looked up in most requests, whatever their schema. */
  readonly commonFields: readonly string[]
  /** The checksum with which the body of a request will be stored. Undefined if it is not one message. */
  readonly bodyCrcOf: (code: number, body: Buffer) => number | undefined
}

export type CallArgs = [
  connection: number,
  call: number,
  code: number,
  version: number,
  language: number,
  isOneway: boolean,
  bodyStart: number,
  bodyCrc: number | undefined,
  /** The fields of `Arrival`. */
  term: number,
  deadlineMs: number,
  hasWaited: boolean,
  /** The position, among the connection's `secret` notices, of the one that has made the signature; or -1. */
  signedWith: number,
  /** The values of `commonFields`. */
  common: readonly (string | undefined)[],
  /** Undefined if the code has no schema, or the header is invalid. */
  header: unknown,
]

type ReplyArgs = [
  connection: number,
  call: number,
  code: number,
  header: HeaderRecord | undefined,
  remark: string | undefined,
  overload: string | undefined,
]

/** A response of a client, without its body. */
export type ResponseHead = Omit<RemotingCommand, 'fields' | 'body' | 'isResponse' | 'isOneway'> & {
  readonly fields: readonly (readonly [name: string, value: string])[]
}

export const ToMain = {
  /** The body is the frame of the request. */
  call: notice<CallArgs>('remoting.call'),
  response: notice<[connection: number, invocation: number, head: ResponseHead]>('remoting.response'),
  noResponse: notice<[connection: number, invocation: number, isTimeout: boolean]>('remoting.noResponse'),
  /** How many bytes of the connection's reply bodies have left the thread. */
  written: notice<[connection: number, bytes: number]>('remoting.written'),
  damaged: notice<[from: string, reason: string]>('remoting.damaged'),
  /** The thread has refused requests, the first of them from `client`. */
  refused: notice<[cause: string, client: string, count: number]>('remoting.refused'),
} as const

export const FromMain = {
  /** Also ends a one-way request. */
  reply: notice<ReplyArgs>('remoting.reply'),
  /** Requests have been started since the last such notice (`thread-credit.ts`). */
  started: notice<[connection: number, creditBytes: number]>('remoting.started'),
  /** `request` is JSON, because an administrator chooses the names in its header. Invocation 0 is one-way. */
  invoke: notice<[connection: number, invocation: number, request: string, timeoutMs: number]>('remoting.invoke'),
  authenticated: notice<[connection: number, username: string]>('remoting.authenticated'),
  /** The password with which the user's next requests are probably signed. */
  secret: notice<[connection: number, username: string, secret: string]>('remoting.secret'),
  drain: notice<[connection: number]>('remoting.drain'),
} as const
