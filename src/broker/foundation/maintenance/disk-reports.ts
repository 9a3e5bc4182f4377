/** Measures this node's disks, and asks the other members for theirs. */
import type { Base } from '../base/base.ts'
import { fromPeer } from '../peers/peer-wire.ts'
import { isNodeDisks, type KnownDisks, type NodeDisks } from './group-disks.ts'

/** The peer RPC that returns a node's disk usage. */
const METHOD = 'disk'
const TIMEOUT_MS = 2_000

export class DiskReports {
  /** The usage of this node's log disk at the last check. */
  logUsedRatio = 1
  readonly #deps: Base

  constructor(deps: Base) {
    this.#deps = deps
    deps.peers.handle(METHOD, async () => ({ meta: await this.own() }))
  }

  async own(): Promise<NodeDisks> {
    const { directory, store, reserve, log: commitLog } = this.#deps.state
    const { data, log } = await directory.space()
    // Queue files never shrink, so count their reusable space as free. Otherwise a log on a separate disk would be
    // deleted entirely without freeing anything here.
    const freeBytes = data.freeBytes + store.reusableBytes
    this.logUsedRatio = 1 - log.freeBytes / log.totalBytes
    // The queues and indexes of the applied entries are written later, so their space is not free either.
    const usable = { ...log, freeBytes: Math.max(0, log.freeBytes - store.unwrittenBytes) - reserve.owedBytes }
    return { data: { ...data, freeBytes }, log: usable, startOffset: commitLog.start.offset }
  }

  /** The disk usage of this node, and of those `members` that respond. */
  async ofGroup(status: KnownDisks['status'], members: readonly string[]): Promise<KnownDisks> {
    const { peers } = this.#deps
    const others = new Map<string, NodeDisks>()
    const sendRequest = async (peer: string): Promise<void> => {
      const { meta } = await peers.sendRequest(peer, { method: METHOD, timeoutMs: TIMEOUT_MS })
      others.set(peer, fromPeer(isNodeDisks, meta, 'disk report'))
    }
    await Promise.allSettled(members.map(sendRequest))
    return { status, own: await this.own(), others }
  }
}
