/**
 * Bounds the work that has been read from clients and not completed yet. The read scheduler's time slice cannot do
 * that: a packet is cheap to parse, but is later encoded, replicated, applied and delivered together with all others
 * that are pending. The window is divided equally between owners, and then between their connections.
 */

/**
 * Added to the size of each pending message to account for its CPU time, so that the window holds 4,096 small messages.
 */
export const WORK_OVERHEAD_BYTES = 2_048
const WINDOW_BYTES = 8_388_608

interface Share {
  bytes: number
  connections: number
}

export class PendingWork {
  readonly #shares = new Map<string, Share>()

  /** Records that a connection of `owner` has `toBytes` pending instead of `fromBytes`. */
  change(owner: string, fromBytes: number, toBytes: number): void {
    if (fromBytes === toBytes) return
    let share = this.#shares.get(owner)
    if (share === undefined) {
      share = { bytes: 0, connections: 0 }
      this.#shares.set(owner, share)
    }
    share.bytes += toBytes - fromBytes
    share.connections += Math.sign(toBytes) - Math.sign(fromBytes)
    if (share.connections === 0) this.#shares.delete(owner)
  }

  /** Whether a connection with `bytes` pending must wait. One without pending work never does, so none starves. */
  isFull(owner: string, bytes: number): boolean {
    const share = bytes === 0 ? undefined : this.#shares.get(owner)
    if (share === undefined) return false
    const bytesMax = WINDOW_BYTES / this.#shares.size
    // A connection may use half of its part of the owner's share. The rest stays free for connections that become busy
    // later.
    return share.bytes >= bytesMax || 2 * bytes * share.connections >= bytesMax
  }
}
