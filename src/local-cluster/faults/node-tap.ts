/** The `ClientTap` of a node that was started for faults. */
import type { ClientSession } from '../../broker/foundation/api/context.ts'
import type { ClientTap, Exchange, ExchangeKind } from '../../gateway/routing/client-tap.ts'
import type { Clock } from '../../lib/clock.ts'
import type { StatusReport } from '../../net/status/node-status.ts'
import { LostAcks } from './lost-acks.ts'
import { LostResponses } from './lost-responses.ts'
import type { ClientFault } from './node-faults.ts'

const CLIENT_FAULTS = [undefined, 'lose-send-response', 'lose-ack'] as const
/** The indexes of `NodeTap.shared`. */
const Word = { fault: 0, changes: 1, lostSendResponses: 2, lostAcks: 3 } as const

export class NodeTap implements ClientTap {
  /** The taps of a node's threads share it, so that a fault begins on all of them at once, and is counted once. */
  readonly shared: Int32Array
  readonly #responses = new LostResponses(() => Atomics.add(this.shared, Word.lostSendResponses, 1))
  readonly #acks: LostAcks
  #changes = 0

  constructor(clock: Clock, shared: Int32Array = new Int32Array(new SharedArrayBuffer(4 * Object.keys(Word).length))) {
    this.shared = shared
    this.#acks = new LostAcks(clock, {
      isActive: () => this.#fault === 'lose-ack',
      onLost: () => Atomics.add(shared, Word.lostAcks, 1),
    })
  }

  set(fault: ClientFault | undefined): void {
    if (fault !== this.#fault) Atomics.add(this.shared, Word.changes, 1)
    Atomics.store(this.shared, Word.fault, CLIENT_FAULTS.indexOf(fault))
  }

  open(client: ClientSession, kind: ExchangeKind): Exchange | undefined {
    // Even without the fault, because a long poll may outlast its beginning.
    if (kind === 'other') return { call: (call, execute) => this.#acks.call(client, call, execute), ...UNSEEN }
    if (kind === 'oneWaySend' || this.#fault !== 'lose-send-response') return undefined
    const changes = Atomics.load(this.shared, Word.changes)
    if (changes !== this.#changes) this.#responses.forget()
    this.#changes = changes
    return { call: (call, execute) => execute(this.#responses.around(call)), ...UNSEEN }
  }

  status(): StatusReport {
    return {
      lostSendResponses: Atomics.load(this.shared, Word.lostSendResponses),
      lostAcks: Atomics.load(this.shared, Word.lostAcks),
    }
  }

  get #fault(): ClientFault | undefined {
    return CLIENT_FAULTS[Atomics.load(this.shared, Word.fault)]
  }
}

const UNSEEN: Omit<Exchange, 'call'> = { delivers: () => {}, responds: () => true }
