import type { ClientEvent, ClientQuery, ClientReply, ClientSession } from '../../broker/foundation/api/context.ts'
import { brokerError } from '../../broker/foundation/common/errors.ts'

/** A client's address and a lifetime: that of a connection, a long poll or a registered client. */
export class Session implements ClientSession {
  readonly remoteHost: string
  readonly remotePort: number
  readonly isForwarded = false
  closed = false
  #listeners: (() => void)[] | undefined

  constructor({ remoteHost, remotePort }: Pick<ClientSession, 'remoteHost' | 'remotePort'>) {
    this.remoteHost = remoteHost
    this.remotePort = remotePort
  }

  get remoteAddress(): string {
    return `${this.remoteHost}:${this.remotePort}`
  }

  onClose(listener: () => void): void {
    if (this.closed) listener()
    else (this.#listeners ??= []).push(listener)
  }

  close(): void {
    if (this.closed) return
    this.closed = true
    for (const listener of this.#listeners?.splice(0) ?? []) listener()
  }

  notify(_event: ClientEvent): void {}

  query(query: ClientQuery, _timeoutMs: number): Promise<ClientReply> {
    return Promise.reject(brokerError('BROKER_UNSUPPORTED', `gRPC clients do not support the ${query.kind} request`))
  }
}
