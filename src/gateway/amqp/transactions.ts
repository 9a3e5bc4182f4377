/**
 * Local transactions (AMQP 1.0 part 4). Their sends and acknowledgements are collected here, and committed as one log
 * entry of one broker group, which hands over the sends that belong in another.
 */
import { TRANSACTION_BYTES_MAX, TRANSACTION_MESSAGES_MAX } from '../../broker/extensions/jms/shapes.ts'
import { errorCode } from '../../lib/errors.ts'
import { Composite, composite, innerOf } from './codec.ts'
import { AmqpError, toAmqpError } from './errors.ts'
import type { Enlistment, Peer, PeerTransactions, Send, Sink } from './link.ts'

interface Transaction {
  readonly sends: Send[]
  readonly enlistments: Enlistment[]
  readonly coordinator: Sink
  bytes: number
  /** Set if a send has failed, after which the transaction can only roll back. */
  failure?: AmqpError
}

const OPEN_MAX = 4_096
/** Added to the size of each message, for its record. */
const SEND_OVERHEAD = 256

export const XA_REFUSED = 'XA and distributed transactions are not supported; use a locally transacted session'

const rolledBack = (reason: string) => new AmqpError('transaction:rollback', `rolled back: ${reason}`)

export class Transactions implements PeerTransactions {
  readonly #peer: () => Peer
  /** By id, in hex. */
  readonly #open = new Map<string, Transaction>()
  /** By channel, the end of the last discharge. */
  readonly #slots = new Map<number, Promise<unknown>>()
  #lastId = 0
  #sequence = 0

  constructor(peer: () => Peer) {
    this.#peer = peer
  }

  /** Handles the `declare` and `discharge` messages of a link. Its open transactions roll back when it closes. */
  coordinator(channel: number): Sink {
    const coordinator: Sink = {
      description: 'transacted',
      receive: (message) => {
        const [body] = message.sections.body
        const inner = body && innerOf(body)
        const command = inner && new Composite(inner)
        if (command?.name === 'declare') {
          if (command.value(0) !== undefined) throw new AmqpError('not-implemented', XA_REFUSED)
          message.complete(Promise.resolve(composite('declared', this.#declare(coordinator))))
        } else if (command?.name === 'discharge') {
          const id = command.bytes(0) ?? Buffer.alloc(0)
          const isRollback = command.flag(1)
          message.complete(this.#discharge(id.toString('hex'), channel, !isRollback))
        } else throw new AmqpError('decode-error', 'a coordinator accepts only declare and discharge messages')
        return undefined
      },
      close: async () => {
        const own = [...this.#open].filter(([, transaction]) => transaction.coordinator === coordinator)
        await Promise.all([this.#slots.get(channel), ...own.map(([id]) => this.#discharge(id, channel, false))])
      },
    }
    return coordinator
  }

  send(id: Buffer, send: Send, bytes: number): void {
    const transaction = this.#get(id.toString('hex'))
    const size = Math.max(bytes, send.request.body.length + (send.request.properties?.length ?? 0)) + SEND_OVERHEAD
    if (transaction.sends.length >= TRANSACTION_MESSAGES_MAX || transaction.bytes + size > TRANSACTION_BYTES_MAX) {
      const limit = `${TRANSACTION_MESSAGES_MAX} messages and ${TRANSACTION_BYTES_MAX} bytes`
      throw new AmqpError('resource-limit-exceeded', `a transaction may send at most ${limit}`)
    }
    transaction.sends.push(send)
    transaction.bytes += size
    this.#peer().hold(size)
  }

  /** Without such a transaction, the message is returned as after a rollback. */
  acknowledge(id: Buffer, enlistment: Enlistment): void {
    const transaction = this.#open.get(id.toString('hex'))
    if (transaction === undefined) this.#peer().track(enlistment.end(false))
    else transaction.enlistments.push(enlistment)
  }

  /**
   * Makes a transaction fail because one of its sends has. Clients do not wait for the outcome of a transactional send,
   * so the commit must report the failure.
   */
  spoil(id: Buffer, failure: AmqpError): void {
    const transaction = this.#open.get(id.toString('hex'))
    if (transaction !== undefined) transaction.failure ??= failure
  }

  #get(id: string): Transaction {
    const transaction = this.#open.get(id)
    if (transaction !== undefined) return transaction
    throw new AmqpError('transaction:unknown-id', `no transaction with the id 0x${id.slice(0, 64)} is open`)
  }

  #declare(coordinator: Sink): Buffer {
    if (this.#open.size >= OPEN_MAX) {
      throw new AmqpError('resource-limit-exceeded', `a connection may have at most ${OPEN_MAX} open transactions`)
    }
    const id = Buffer.from(String(++this.#lastId))
    this.#open.set(id.toString('hex'), { sends: [], enlistments: [], coordinator, bytes: 0 })
    return id
  }

  #discharge(id: string, slot: number, isCommit: boolean): Promise<void> {
    const peer = this.#peer()
    const transaction = this.#get(id)
    this.#open.delete(id)
    const discharged = (this.#slots.get(slot) ?? Promise.resolve()).then(async () => {
      const failure = isCommit ? await this.#commit(transaction, slot) : undefined
      const isCommitted = isCommit && (failure === undefined || failure.condition === 'internal-error')
      peer.hold(-transaction.bytes)
      if (failure?.condition !== 'connection:forced') peer.counters[isCommitted ? 'commits' : 'rollbacks']++
      else peer.abort(failure)
      await Promise.all(transaction.enlistments.map((enlistment) => enlistment.end(isCommitted)))
      if (failure !== undefined) throw failure
    })
    this.#slots.set(
      slot,
      discharged.catch(() => undefined),
    )
    return discharged
  }

  /**
   * Resolves with undefined on success. The error is `transaction:rollback` if nothing was committed,
   * `connection:forced` if the outcome is unknown, and `internal-error` if a SYNC_MASTER has committed the transaction
   * but no slave confirmed it.
   */
  async #commit({ sends, enlistments, failure }: Transaction, slot: number): Promise<AmqpError | undefined> {
    const { client } = this.#peer()
    if (failure !== undefined) return rolledBack(failure.message)
    if (enlistments.length > TRANSACTION_MESSAGES_MAX) {
      return rolledBack(`a transaction may acknowledge at most ${TRANSACTION_MESSAGES_MAX} messages`)
    }
    if (sends.length + enlistments.length === 0) return undefined
    const transaction = {
      lease: client.lease,
      slot,
      sequence: ++this.#sequence,
      sends: sends.map(({ request }) => request),
      settlements: enlistments.map(({ settlement }) => settlement),
    }
    const sendRoutes = new Map(sends.map(({ request, sendRoute }) => [request.topic, sendRoute]))
    try {
      const { status } = await client.commit(transaction, new Set(enlistments.map(({ broker }) => broker)), sendRoutes)
      if (status === 'stored') return undefined
      return new AmqpError('internal-error', 'the transaction is committed, but no slave confirmed it')
    } catch (error) {
      const { message } = toAmqpError(error)
      if (errorCode(error) !== 'BROKER_OUTCOME_UNKNOWN') return rolledBack(message)
      return new AmqpError('connection:forced', `the outcome of a commit is unknown: ${message}`)
    }
  }
}
