/**
 * Enforces the connection quotas of topics. A connection counts from its first send until it closes or stops sending.
 */
import type { ClientSession } from '../api/context.ts'

type Session = Pick<ClientSession, 'remoteAddress' | 'closed'>

interface Senders {
  /** By the client's address, which is also known for a connection to another node or to a proxy. */
  readonly connections: Map<string, { session: Session; sentMs: number }>
  checkedMs: number
}

/**
 * A connection stops counting after this idle time, because the leader is not told when a connection to another node
 * closes.
 */
const IDLE_MS = 10_000
/** A topic that is at its quota looks for idle connections at most this often. */
const CHECK_MS = 100

export class TopicConnections {
  readonly #topics = new Map<string, Senders>()

  /** Records a send. Returns false if `max` other connections use the topic. */
  admit(topic: string, session: Session, max: number, nowMs: number): boolean {
    const senders = this.#topics.getOrInsertComputed(topic, () => ({ connections: new Map(), checkedMs: -Infinity }))
    const { connections } = senders
    const address = session.remoteAddress
    // Every send must be admitted again. After the quota is lowered, the connections that send next are therefore
    // refused, until the count is below the quota.
    connections.delete(address)
    if (connections.size >= max && nowMs - senders.checkedMs >= CHECK_MS) dropIdle(senders, nowMs)
    if (connections.size >= max) return false
    connections.set(address, { session, sentMs: nowMs })
    return true
  }

  sweep(nowMs: number): void {
    for (const [topic, senders] of this.#topics) {
      dropIdle(senders, nowMs)
      if (senders.connections.size === 0) this.#topics.delete(topic)
    }
  }
}

function dropIdle(senders: Senders, nowMs: number): void {
  senders.checkedMs = nowMs
  for (const [address, { session, sentMs }] of senders.connections) {
    if (session.closed || nowMs - sentMs >= IDLE_MS) senders.connections.delete(address)
  }
}
