/** One epoch of the manifest (`manifest.ts`), in which a leader writes objects and commits them. */
import { present } from '../../../lib/assert.ts'
import { BufferPool } from '../../../lib/buffer-pool.ts'
import { workMeter } from '../../../lib/pacing.ts'
import type { Random } from '../../../lib/prng.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { Command } from '../../foundation/common/ports.ts'
import { fixedLimits } from '../../foundation/config/fixed-limits.ts'
import type { InTerm } from '../../foundation/tasks/terms.ts'
import { chunksOf } from '../../../lib/chunks.ts'
import { claimOf, writeClaim } from './claims.ts'
import { type Change, type Manifest, manifestCommands } from './manifest.ts'
import { objectKey, type ObjectRef, storedLength } from './objects.ts'
import { type Draft, PackBuilder, type Spend } from './pack-builder.ts'
import type { TierBase } from './remote.ts'
import type { Claim } from './stored-claim.ts'

/**
 * Background work is metered at this multiple of its cost. It then yields after about a millisecond, and hardly delays
 * sends.
 */
const WORK_WEIGHT = 4
/** Keeps a change far below the size limit of a command, however many topics there are. */
export const TOPICS_PER_CHANGE = 1_000

const randomId = (random: Random): string =>
  [0, 1].map(() => random.integer(0, 0xffff_ffff).toString(16).padStart(8, '0')).join('')

/** Starts an epoch, and creates the manifest if the group has none. */
export function beginCommand({ replica, identity, random }: Omit<TierBase, 'remote'>): Command<number> {
  const prefix = `tier/${identity.brokerName.replaceAll(/[^\w-]/g, '_').slice(0, 127)}-${randomId(random)}`
  return manifestCommands.begin({ logId: replica.clusterId ?? '', prefix, writer: randomId(random) })
}

export class Session {
  /** The objects that this group needed when the epoch began, together with all that it writes from then on. */
  readonly claim: Claim
  readonly spend: Spend
  readonly #deps: InTerm<TierBase>
  readonly #epoch: number
  readonly #pool = new BufferPool(fixedLimits.tierPackBytes)
  #output: Buffer | undefined
  #isPublished = false
  #isEnded = false

  private constructor(deps: InTerm<TierBase>, manifest: Manifest) {
    this.#deps = deps
    this.#epoch = manifest.epoch
    this.claim = claimOf(manifest, deps.identity.brokerName, deps.clock.nowMs())
    const spend = workMeter(deps.clock)
    this.spend = (units) => spend(units * WORK_WEIGHT)
  }

  /** Ends all earlier sessions, of any node. Whatever they proposed is applied by then, or never will be. */
  static async begin(deps: InTerm<TierBase>): Promise<Session> {
    const { proposals, manifest } = deps
    const epoch = await proposals.command(beginCommand(deps))
    const { current } = manifest
    if (current === undefined || current.epoch !== epoch) throw superseded()
    return new Session(deps, current)
  }

  get isCurrent(): boolean {
    const { term, manifest, remote } = this.#deps
    return term.isCurrent && !remote.signal.aborted && !this.#isEnded && manifest.current?.epoch === this.#epoch
  }

  /** @throws `BROKER_NOT_LEADER` if the session is over. */
  get manifest(): Manifest {
    this.check()
    return present(this.#deps.manifest.current, 'the manifest of a session')
  }

  /** @throws `BROKER_NOT_LEADER` if the session is over. */
  check(): void {
    if (!this.isCurrent) throw superseded()
  }

  /** A failure ends the session, because the change may still be applied. */
  async commit(change: Change): Promise<void> {
    const { sizes = [] } = change
    if (sizes.length <= TOPICS_PER_CHANGE) return this.#commit(change)
    // The sizes only give averages, so they need not change atomically. They go first, so that no upload is without its
    // sizes.
    for (const chunk of chunksOf(sizes, TOPICS_PER_CHANGE)) await this.#commit({ sizes: chunk })
    return this.#commit({ ...change, sizes: [] })
  }

  async #commit(change: Change): Promise<void> {
    const command = manifestCommands.change({ ...this.manifest, change })
    try {
      if (!(await this.#deps.proposals.command(command))) throw superseded()
    } catch (error) {
      this.#isEnded = true
      throw error
    }
  }

  /** Stores the claim, which must exist before the session's objects. */
  async publish(): Promise<void> {
    const { remote } = this.#deps
    if (this.#isPublished && remote.access.state !== 'mismatch') return
    this.#isPublished = false
    await remote.identify()
    await writeClaim(remote, this.manifest.prefix, this.claim)
    await remote.confirm()
    this.#isPublished = true
  }

  newPack(): PackBuilder {
    return new PackBuilder(this.#pool)
  }

  async writePack(builder: PackBuilder): Promise<ObjectRef> {
    const pack = await this.write(await builder.draft(this.spend))
    builder.release()
    return pack
  }

  /** One call at a time. */
  async write({ encode, ...draft }: Draft): Promise<ObjectRef> {
    const { remote, random, clock } = this.#deps
    await this.publish()
    const { prefix, writer, epoch } = this.manifest
    const key = objectKey(prefix, { from: draft.from, writer, epoch }, randomId(random))
    const bytes = storedLength(draft.length)
    const spare = this.#output
    const output = spare !== undefined && spare.length >= bytes ? spare : Buffer.allocUnsafeSlow(bytes + (bytes >>> 4))
    // After a failure the buffer is not used again, because a request that has timed out may still be reading it.
    this.#output = undefined
    await encode(output)
    await remote.write(key, output, draft.length)
    this.#output = output
    const totals = { objects: draft.objects + 1, storedBytes: draft.storedBytes + bytes }
    return { ...draft, ...totals, key, writtenMs: clock.nowMs() }
  }

  /** Frees the buffers. Call it when there is nothing to write. */
  rest(): void {
    this.#pool.dropSpare()
    this.#output = undefined
  }
}

const superseded = (): Error => brokerError('BROKER_NOT_LEADER', 'another leader has taken over tiered storage')
