/**
 * Limits the memory of popped messages that their clients have not read yet. When memory runs out, the transport drops
 * responses, and their messages would stay invisible and use up a retry. So every pop states how much room it has
 * (`PopRequest.roomBytes`). If its messages need more, it takes none, waits for that much, and is repeated.
 */
import type { ClientSession } from '../../broker/foundation/api/context.ts'
import { FairShares } from '../../lib/fair-shares.ts'

/** The part of `grpcMaxBufferBytes` for reserved and unsent responses. Waiting pops are lent half as much again. */
const BUDGET_SHARE = 3 / 8
/** Every pop has this much room, so a stalled client does not delay small messages. It is twice the cost of a call. */
const FREE_BYTES = 16_384
/** A pop is lent this part of what is left, so the loans of any number of pops stay within their limit. */
const LOAN_SHARE = 1 / 16

export interface Room {
  readonly bytes: number
  /** Only the first call has an effect. */
  readonly release: () => void
}

interface Waiter {
  readonly bytes: number
  readonly admit: (room: Room) => void
}

function roomOf(bytes: number, onRelease: () => void): Room {
  let isReleased = false
  return {
    bytes,
    release() {
      if (isReleased) return
      isReleased = true
      onRelease()
    },
  }
}

export class ResponseRoom {
  readonly #limitBytes: number
  readonly #held = new FairShares()
  /** By owner, in the order of arrival. No set is empty. */
  readonly #waiters = new Map<string, Set<Waiter>>()
  #lentBytes = 0

  constructor(bufferBytesMax: number) {
    this.#limitBytes = bufferBytesMax * BUDGET_SHARE
  }

  /** The room of a pop that may wait for long. It never waits itself, and does not keep others from reserving room. */
  lend(): Room {
    const bytes = Math.max(0, Math.floor((this.#limitBytes / 2 - this.#held.total - this.#lentBytes) * LOAN_SHARE))
    this.#lentBytes += bytes
    return roomOf(Math.max(FREE_BYTES, bytes), () => {
      this.#lentBytes -= bytes
    })
  }

  /** Counts `bytes` whether or not they fit. */
  hold(owner: string, bytes: number): Room {
    this.#held.add(owner, bytes)
    return roomOf(bytes, () => {
      this.#held.add(owner, -bytes)
      this.#admit()
    })
  }

  /** Waits until `bytes` fit. Resolves with undefined if `session` closes first. */
  reserve(owner: string, bytes: number, session: Pick<ClientSession, 'onClose'>): Promise<Room | undefined> {
    return new Promise((resolve) => {
      const waiter = { bytes, admit: resolve }
      this.#waiters.getOrInsertComputed(owner, () => new Set()).add(waiter)
      session.onClose(() => {
        this.#remove(owner, waiter)
        resolve(undefined)
        this.#admit()
      })
      this.#admit()
    })
  }

  #admit(): void {
    for (const [owner, waiters] of this.#waiters) {
      for (const waiter of waiters) {
        if (!this.#admits(owner, waiter.bytes)) break
        this.#remove(owner, waiter)
        waiter.admit(this.hold(owner, waiter.bytes))
      }
    }
  }

  /**
   * A response that exceeds the limit by itself is sent alone. One owner can exceed the limit with responses that
   * needed no reservation, so a light owner is admitted regardless. If memory runs out, the heaviest owner gives way.
   */
  #admits(owner: string, bytes: number): boolean {
    const held = this.#held
    return held.total === 0 || held.fits(owner, bytes, this.#limitBytes) || held.isLight(owner, bytes)
  }

  #remove(owner: string, waiter: Waiter): void {
    const waiters = this.#waiters.get(owner)
    if (waiters?.delete(waiter) === true && waiters.size === 0) this.#waiters.delete(owner)
  }
}
