/** The `ClientTap` of a node that was started for faults. */
import type { ClientSession } from '../../broker/foundation/api/context.ts'
import type { ClientTap, Exchange, ExchangeKind } from '../../gateway/routing/client-tap.ts'
import type { Clock } from '../../lib/clock.ts'
import type { StatusReport } from '../../net/status/node-status.ts'
import { LostAcks } from './lost-acks.ts'
import { LostResponses } from './lost-responses.ts'
import type { ClientFault } from './node-faults.ts'

export class NodeTap implements ClientTap {
  readonly #responses = new LostResponses()
  readonly #acks: LostAcks
  #fault: ClientFault | undefined

  constructor(clock: Clock) {
    this.#acks = new LostAcks(clock)
  }

  set(fault: ClientFault | undefined): void {
    if (fault !== this.#fault) this.#responses.forget()
    this.#fault = fault
    this.#acks.isActive = fault === 'lose-ack'
  }

  open(client: ClientSession, kind: ExchangeKind): Exchange | undefined {
    // Even without the fault, because a long poll may outlast its beginning.
    if (kind === 'other') return { call: (call, execute) => this.#acks.call(client, call, execute), ...UNSEEN }
    if (kind === 'oneWaySend' || this.#fault !== 'lose-send-response') return undefined
    return { call: (call, execute) => execute(this.#responses.around(call)), ...UNSEEN }
  }

  status(): StatusReport {
    return { lostSendResponses: this.#responses.count, lostAcks: this.#acks.count }
  }
}

const UNSEEN: Omit<Exchange, 'call'> = { delivers: () => {}, responds: () => true }
