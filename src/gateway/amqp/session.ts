/**
 * An AMQP session: its links, its transfer window and its unsettled deliveries (AMQP 1.0 §2.5). Channels and handles
 * have the same numbers in both directions.
 */
import type { Outcome } from '../../broker/extensions/jms/shapes.ts'
import { type Attached, attachIncoming, attachOutgoing } from './attach.ts'
import { type Composite, composite, errorValue, type Field, type Name, types } from './codec.ts'
import { AmqpError } from './errors.ts'
import type { Delivery, Ending, Link, Peer, Port } from './link.ts'

interface Slot {
  /** Undefined once this side has detached. Frames that were on their way are then ignored. */
  attached: Attached | undefined
  /** The client's detach has arrived. */
  isFree: boolean
  /** The client has acknowledged a message of this link in a transaction. */
  isTransacted: boolean
}

/** The message that is being transferred. */
interface Transfer {
  readonly handle: number
  readonly id: number
  readonly isSettled: boolean
  rest: Buffer
}

/** The session window is practically unlimited, because link credit and TCP provide the flow control. */
const WINDOW = 2 ** 31 - 1
const LINKS_MAX = 4_096
const TRANSFER_OVERHEAD = 64
const FRAME_BYTES_MAX = 131_072

export class Session {
  readonly #peer: Peer
  readonly #channel: number
  readonly #slots = new Map<number, Slot>()
  readonly #unsettled = new Map<number, { readonly handle: number; readonly delivery: Delivery }>()
  #nextIncomingId: number
  #nextOutgoingId = 0
  #nextDeliveryId = 0
  #remoteWindow: number
  #transfer: Transfer | undefined
  #isEnded = false

  constructor(peer: Peer, channel: number, begin: Composite) {
    this.#peer = peer
    this.#channel = channel
    this.#nextIncomingId = begin.requiredUint(1)
    this.#remoteWindow = begin.requiredUint(2)
    this.#write('begin', types.wrap_ushort(channel), 0, WINDOW, WINDOW, LINKS_MAX - 1)
  }

  *links(): Generator<Link> {
    for (const { attached } of this.#slots.values()) if (attached !== undefined) yield attached.link
  }

  /** No further frame is processed until a returned promise settles. Throws errors that close the connection. */
  onFrame(frame: Composite, payload: Buffer): Promise<void> | void {
    if (frame.name === 'transfer') {
      this.#nextIncomingId = (this.#nextIncomingId + 1) >>> 0
      return this.#slot(frame.requiredUint(0)).attached?.link.onTransfer(frame, payload)
    }
    if (frame.name === 'attach') return this.#onAttach(frame)
    if (frame.name === 'detach') return this.#onDetach(frame)
    if (frame.name === 'flow') this.#onFlow(frame)
    else if (frame.name === 'disposition') this.#onDisposition(frame)
    else throw new AmqpError('illegal-state', `unexpected ${frame.name} frame`)
    return undefined
  }

  /** Continues after the window or the socket was full. */
  resume(): void {
    this.#flush()
    for (const link of this.links()) if (this.#canTransfer) link.resume?.()
  }

  /** Never rejects. */
  async close(ending: Ending): Promise<void> {
    this.#isEnded = true
    const slots = [...this.#slots]
    this.#peer.linkCount -= slots.length
    this.#slots.clear()
    // Close the links on which the client sends first. They include the coordinators, so transactions roll back before
    // their consumers close.
    for (const isConsumer of [false, true]) {
      const selected = slots.filter(([, { attached }]) => (attached?.link.resume !== undefined) === isConsumer)
      await Promise.allSettled(selected.map(([handle, slot]) => this.#closeLink(handle, slot, ending)))
    }
  }

  get #canTransfer(): boolean {
    return this.#transfer === undefined && this.#remoteWindow > 0 && !this.#peer.isCongested && !this.#isEnded
  }

  #slot(handle: number): Slot {
    const slot = this.#slots.get(handle)
    if (slot === undefined) throw new AmqpError('session:unattached-handle', `no link has the handle ${handle}`)
    return slot
  }

  async #onAttach(attach: Composite): Promise<void> {
    const peer = this.#peer
    const name = attach.text(0)
    const handle = attach.requiredUint(1)
    const isReceiver = attach.flag(2)
    const settleMode = attach.uint(3) ?? 2
    const clientAddress = attach.composite(isReceiver ? 6 : 5)?.text(0)
    if (name === undefined || name.length > 2_048 || settleMode > 2) {
      throw new AmqpError(
        'invalid-field',
        'a link must have a name of at most 2048 characters, and a sender settlement mode from 0 to 2',
      )
    }
    if (this.#slots.has(handle)) throw new AmqpError('session:handle-in-use', `the handle ${handle} is in use`)
    if (peer.linkCount >= LINKS_MAX) {
      throw new AmqpError('resource-limit-exceeded', `a connection may have at most ${LINKS_MAX} links`)
    }
    const slot: Slot = { attached: undefined, isFree: false, isTransacted: false }
    this.#slots.set(handle, slot)
    peer.linkCount++
    let failure: AmqpError | undefined
    try {
      slot.attached = await (isReceiver ? attachOutgoing : attachIncoming)(this.#port(handle, slot), attach)
    } catch (error) {
      failure = peer.report(error)
      if (failure === undefined) return
    }
    const { terminus, link } = slot.attached ?? {}
    const theirs = composite(isReceiver ? 'target' : 'source', clientAddress)
    // A refused link has no terminus on this side, and is detached at once (§2.6.3).
    this.#write(
      'attach',
      name,
      handle,
      !isReceiver,
      // Some clients give up unless their mode is confirmed, although `mixed` leaves the choice to the sender.
      types.wrap_ubyte(slot.attached?.settleMode ?? settleMode),
      types.wrap_ubyte(isReceiver ? Math.min(attach.uint(4) ?? 0, 1) : 0),
      ...(isReceiver ? [terminus, theirs] : [theirs, terminus]),
      undefined,
      undefined,
      isReceiver ? 0 : undefined,
      isReceiver ? undefined : types.wrap_ulong(peer.maxMessageBytes),
    )
    if (link === undefined) this.#write('detach', handle, true, errorValue(failure))
    else link.start()
  }

  async #onDetach(detach: Composite): Promise<void> {
    const handle = detach.requiredUint(0)
    const isClosed = detach.flag(1)
    const slot = this.#slot(handle)
    if (slot.attached !== undefined) {
      // A client that closes a link because of an error does not mean to delete its subscription.
      const ending = isClosed && detach.value(2) === undefined ? 'closed' : 'detached'
      const failure = await this.#closeLink(handle, slot, ending).catch((error: unknown) => this.#peer.report(error))
      this.#write('detach', handle, isClosed || failure !== undefined, errorValue(failure ?? undefined))
    }
    slot.isFree = true
    this.#slots.delete(handle)
    this.#peer.linkCount--
  }

  async #closeLink(handle: number, slot: Slot, ending: Ending): Promise<undefined> {
    const { attached } = slot
    if (attached === undefined) return
    slot.attached = undefined
    const returned = this.#returnUnsettled(handle, slot, ending)
    if (this.#transfer?.handle === handle) {
      this.#peer.hold(-this.#transfer.rest.length)
      this.#transfer = undefined
      this.#peer.clock.endOfTurn(() => this.resume())
    }
    const closed = attached.link.close(ending)
    for (const delivery of returned) this.#peer.isolation.end(delivery)
    await closed
    await attached.temporary?.delete()
  }

  /**
   * Returns the unsettled messages of a link to the broker. An application handles its messages in order, so only the
   * oldest counts as failed; the others may only have been prefetched. On a transacted link none counts, because the
   * handled messages are in the transaction, whose rollback counts them.
   */
  #returnUnsettled(handle: number, { isTransacted }: Slot, ending: Ending): Delivery[] {
    const isReported = ending !== 'lost' && this.#peer.reportsFailures
    const returned: Delivery[] = []
    for (const [id, { handle: owner, delivery }] of this.#unsettled) {
      if (owner !== handle) continue
      this.#unsettled.delete(id)
      const isOldest = returned.push(delivery) === 1
      // The application has not seen this message, so it needs no outcome. Closing the consumer releases it.
      if (isReported || id === this.#transfer?.id) continue
      void delivery.settle(isOldest && !isTransacted ? 'abandon' : 'interrupt')
    }
    return returned
  }

  #onFlow(flow: Composite): void {
    const unseen = (this.#nextOutgoingId - (flow.uint(0) ?? 0)) | 0
    const wasFull = this.#remoteWindow <= 0
    this.#remoteWindow = flow.requiredUint(1) - unseen
    const handle = flow.uint(4)
    if (handle !== undefined) this.#slot(handle).attached?.link.onFlow(flow)
    else if (flow.flag(9)) this.#writeFlow()
    if (wasFull) this.resume()
  }

  #onDisposition(disposition: Composite): void {
    // Ignore dispositions for messages that the client sent, because this side settles those first.
    if (!disposition.flag(0)) return
    const first = disposition.requiredUint(1)
    const span = ((disposition.uint(2) ?? first) - first) >>> 0
    const isSettled = disposition.flag(3)
    const state = disposition.composite(4)
    const transactionId = state?.name === 'transactional-state' ? state.bytes(0) : undefined
    const outcome =
      outcomeOf(transactionId === undefined ? state : state?.composite(1)) ?? (isSettled ? 'fail' : undefined)
    if (outcome === undefined) return
    const ids =
      span < this.#unsettled.size
        ? Array.from({ length: span + 1 }, (_, at) => (first + at) >>> 0)
        : [...this.#unsettled.keys()].filter((id) => (id - first) >>> 0 <= span)
    for (const id of ids) {
      const unsettled = this.#unsettled.get(id)
      if (unsettled === undefined) continue
      const { handle, delivery } = unsettled
      this.#unsettled.delete(id)
      const confirm = (name: Name): void => {
        if (!isSettled && !this.#isEnded) this.#write('disposition', false, id, id, true, composite(name))
      }
      if (transactionId === undefined) {
        const stored = delivery.settle(outcome)
        if (!isSettled) void stored.then(() => confirm(OUTCOME_NAMES[outcome]))
      } else {
        this.#slot(handle).isTransacted = true
        const enlistment = delivery.enlist(outcome)
        const end = async (isCommitted: boolean): Promise<void> => {
          await enlistment.end(isCommitted)
          confirm(OUTCOME_NAMES[isCommitted ? outcome : 'fail'])
        }
        this.#peer.transactions.acknowledge(transactionId, isSettled ? enlistment : { ...enlistment, end })
      }
      this.#peer.isolation.end(delivery)
    }
  }

  #port(handle: number, slot: Slot): Port {
    const peer = this.#peer
    const canTransfer = (): boolean => this.#canTransfer
    return {
      peer,
      channel: this.#channel,
      get canTransfer() {
        return canTransfer()
      },
      transfer: (payload, delivery) => {
        const id = this.#nextDeliveryId
        this.#nextDeliveryId = (id + 1) >>> 0
        if (delivery !== undefined) this.#unsettled.set(id, { handle, delivery })
        this.#transfer = { handle, id, isSettled: delivery === undefined, rest: payload }
        peer.hold(payload.length)
        this.#flush()
      },
      flow: (deliveryCount, credit, drain) => this.#writeFlow(handle, deliveryCount, credit, undefined, drain),
      settle: (id, state) => {
        if (!slot.isFree && !this.#isEnded) this.#write('disposition', true, id, id, true, state)
      },
      fail: (cause) => {
        const error = slot.attached && peer.report(cause)
        if (error === undefined) return
        peer.track(this.#closeLink(handle, slot, 'detached').catch(() => undefined))
        if (!this.#isEnded) this.#write('detach', handle, true, errorValue(error))
      },
    }
  }

  #flush(): void {
    const peer = this.#peer
    const maxBytes = Math.min(peer.maxFrameBytes, FRAME_BYTES_MAX) - TRANSFER_OVERHEAD
    while (this.#transfer !== undefined && this.#remoteWindow > 0 && !peer.isCongested) {
      const { handle, id, isSettled, rest } = this.#transfer
      const hasMore = rest.length > maxBytes
      const tag = Buffer.allocUnsafe(4)
      tag.writeUInt32BE(id)
      if (hasMore) this.#transfer.rest = rest.subarray(maxBytes)
      else this.#transfer = undefined
      this.#nextOutgoingId = (this.#nextOutgoingId + 1) >>> 0
      this.#remoteWindow--
      peer.hold(-Math.min(rest.length, maxBytes))
      peer.write(
        this.#channel,
        composite('transfer', handle, id, tag, 0, isSettled, hasMore),
        rest.subarray(0, maxBytes),
      )
    }
  }

  #writeFlow(...linkFields: readonly Field[]): void {
    if (!this.#isEnded) this.#write('flow', this.#nextIncomingId, WINDOW, this.#nextOutgoingId, WINDOW, ...linkFields)
  }

  #write(name: Name, ...fields: readonly Field[]): void {
    this.#peer.write(this.#channel, composite(name, ...fields))
  }
}

const OUTCOME_NAMES: Readonly<Record<Outcome, Name>> = {
  accept: 'accepted',
  release: 'released',
  fail: 'modified',
  refuse: 'modified',
  failAndRefuse: 'modified',
  interrupt: 'modified',
  abandon: 'modified',
  reject: 'rejected',
}

/** Undefined for a state that is not final (§3.4). */
function outcomeOf(state: Composite | undefined): Outcome | undefined {
  if (state?.name === 'accepted') return 'accept'
  if (state?.name === 'released') return 'release'
  if (state?.name === 'rejected') return 'reject'
  if (state?.name !== 'modified') return undefined
  const isFailed = state.flag(0)
  const isUndeliverableHere = state.flag(1)
  if (isUndeliverableHere) return isFailed ? 'failAndRefuse' : 'refuse'
  return isFailed ? 'fail' : 'release'
}
