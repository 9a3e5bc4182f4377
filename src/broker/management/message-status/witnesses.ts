/**
 * Asks all nodes of the group what they have delivered, because followers serve pulls too, and one of them may have
 * been the leader.
 */
import { errorCode } from '../../../lib/errors.ts'
import {
  arrayOf,
  either,
  isBoolean,
  isCount,
  isNumber,
  isString,
  literal,
  shape,
  tupleOf,
} from '../../../lib/guards.ts'
import type { GroupQueue } from '../../foundation/metadata/consumer-offsets.ts'
import type { Witness } from '../../messaging/consume/delivery-history.ts'
import type { Messaging } from '../../messaging/messaging.ts'

export interface Position extends GroupQueue {
  readonly queueOffset: number
}

const METHOD = 'deliveries'
const TIMEOUT_MS = 1_000

const isRequest = shape({
  term: isCount,
  resetIndex: isCount,
  positions: arrayOf(shape({ topic: isString, group: isString, queueId: isCount, queueOffset: isCount }), 1_024),
})
const absent = literal(null, undefined)
const isAnswer = arrayOf(
  tupleOf(
    isCount,
    shape({ address: isString, from: isNumber, next: isNumber, atMs: isNumber }),
    either(
      absent,
      shape({ type: isString, expression: isString, isWithheld: either(absent, isBoolean), atMs: isNumber }),
    ),
  ),
)

export class Witnesses {
  readonly #deps: Messaging

  constructor(deps: Messaging) {
    this.#deps = deps
    deps.peers.handle(METHOD, (_from, meta) => {
      const isCurrent =
        isRequest(meta) && meta.term === deps.leadership.term && meta.resetIndex <= deps.store.appliedIndex
      const answer = (isCurrent ? meta.positions : []).flatMap((position, at) => {
        const witness = deps.deliveryHistory.witness(position, position.queueOffset)
        return witness === undefined ? [] : [[at, witness.reader, witness.read ?? null]]
      })
      return Promise.resolve({ meta: answer })
    })
  }

  /** The latest that any node knows about each position. A node that does not respond is left out. */
  async of(positions: readonly Position[]): Promise<(Witness | undefined)[]> {
    const { deliveryHistory, peers, leadership } = this.#deps
    if (positions.length === 0) return []
    const found = positions.map((position) => deliveryHistory.witness(position, position.queueOffset))
    const meta = {
      term: leadership.term,
      resetIndex: deliveryHistory.resetIndex,
      positions: positions.map(({ topic, group, queueId, queueOffset }) => ({ topic, group, queueId, queueOffset })),
    }
    const ask = async (peer: string): Promise<void> => {
      const response = await peers.sendRequest(peer, { method: METHOD, meta, timeoutMs: TIMEOUT_MS }).catch(unlessBug)
      for (const [at, reader, read] of isAnswer(response?.meta) ? response.meta : []) {
        if (at >= found.length) continue
        const known = found[at]
        const other = read ? { ...read, isWithheld: read.isWithheld ?? undefined } : undefined
        found[at] = { reader: latest(known?.reader, reader), read: other ? latest(known?.read, other) : known?.read }
      }
    }
    await Promise.all(peers.ids.map(ask))
    return found
  }

  /** The ID of the group's consumer at an address; undefined if none is registered there. */
  clientAt(group: string, address: string | undefined): string | undefined {
    for (const member of this.#deps.clients.consumerGroup(group)?.members ?? []) {
      if (member.address === address) return member.clientId
    }
    return undefined
  }
}

const latest = <Known extends { readonly atMs: number }>(a: Known | undefined, b: Known): Known =>
  a !== undefined && a.atMs >= b.atMs ? a : b

/** Swallows an expected error, for a detail that a report can do without. A bug is rethrown. */
export function unlessBug(error: unknown): undefined {
  if (errorCode(error) === undefined || errorCode(error) === 'RMQ_ASSERTION') throw error
  return undefined
}
