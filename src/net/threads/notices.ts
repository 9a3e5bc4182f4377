/** What the main thread and an I/O thread tell each other whatever the protocol (docs/internals/runtime.md). */
import type { MessagePort } from 'node:worker_threads'
import type { Log } from '../../lib/log.ts'
import type { Waited } from '../arrivals.ts'
import type { StreamSocket } from '../sockets.ts'
import type { LoadedCertificate } from '../tls/server-sockets.ts'
import { type ChannelEnd, notice } from './channel.ts'

/** A module whose `attachThreadAgent(main, data)` a thread calls before it serves. Only a host can name one. */
export interface AgentModule {
  readonly url: string
  readonly data: unknown
}

/** What `ThreadData.sockets` carries. */
export type Transfer = readonly [id: number, socket: StreamSocket]

/** The `workerData` of an I/O thread. */
export interface ThreadData<Setup> {
  readonly ioThread: number
  readonly end: ChannelEnd
  /** Carries the accepted sockets, in the order of `ToThread.socket`. One that could not be transferred is missing. */
  readonly sockets: MessagePort
  readonly threads: number
  /** See `budget-ledger.ts`. */
  readonly ledger: SharedArrayBuffer
  readonly bufferPoolBytes: number
  /** As in `ToThread.beat`. */
  readonly clockOffsetMs: number
  readonly setup: Setup
  readonly agent: AgentModule | undefined
}

/** Each side sends a `beat` this often, by which the other knows that it runs. */
export const BEAT_MS = 500

/** A connection whose handshakes have ended. The address is the client's, also behind a PROXY header. */
export interface Opened {
  readonly remoteAddress: string | undefined
  readonly remotePort: number | undefined
  readonly hasNodeCertificate: boolean
  /** The port that serves it, which need not be the one that has accepted it. */
  readonly servedBy: string | undefined
}

export const ToThread = {
  /** By how much the server's time is ahead of `machineMs`. */
  beat: notice<[clockOffsetMs: number]>('beat'),
  /** A connection was accepted at the named port. */
  socket: notice<[port: string, id: number, waited: Waited]>('socket'),
  /** For the connections that follow. */
  certificate: notice<[certificate: Omit<LoadedCertificate, 'context'>]>('certificate'),
  /** See `Arrivals.term`. */
  term: notice<[term: number]>('term'),
  close: notice<[id: number]>('close'),
  stop: notice<[graceMs: number]>('stop'),
} as const

export const FromThread = {
  beat: notice('beat'),
  ready: notice('ready'),
  log: notice<[level: keyof Log, fields: object, message: string]>('log'),
  opened: notice<[id: number, opened: Opened]>('opened'),
  closed: notice<[id: number]>('closed'),
  /** Sent when either changes: see `Port.isMemoryTight` and `Port.isBusy`. */
  load: notice<[isMemoryTight: boolean, isBusy: boolean]>('load'),
} as const
