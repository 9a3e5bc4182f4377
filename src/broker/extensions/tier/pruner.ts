/**
 * Keeps the trees of objects small: it combines roots into catalogs, and removes the messages that nobody can read any
 * more, because they lie below their queue's floor or their topic was deleted. Objects are never modified. A change
 * writes new ones up to the root, and leaves the old ones to the garbage collection (`claims.ts`).
 */
import { recordOffset, recordSize } from '../../../message/record.ts'
import { catalogOf } from './catalog.ts'
import { seriesOf } from './manifest.ts'
import { bodyStart, CHILDREN_MAX, type Entry, type ObjectRef } from './objects.ts'
import { isDamagedObject, type TierBase } from './remote.ts'
import type { Session } from './session.ts'
import { childrenOf, directoryOf, type Read } from './tree.ts'

export interface PrunerDeps extends TierBase {
  readonly periodMs: (topic: string) => number
}

/** A sweep commits what it has after this many rewritten packs. */
const REWRITES_MAX = 64
/**
 * A pack is not rewritten if all its remaining messages will expire soon anyway: within this fraction of the pack's
 * age.
 */
const WAIT_FRACTION = 1 / 4

const bytesOf = (blocks: readonly Entry[]): number => blocks.reduce((sum, { bytes }) => sum + bytes, 0)

export class Pruner {
  readonly #deps: PrunerDeps
  /**
   * Roots that could not be read. They stay out of catalogs, so that they do not keep the others from being combined.
   */
  readonly #damaged = new Set<string>()

  constructor(deps: PrunerDeps) {
    this.#deps = deps
  }

  /** The position of the first 32 consecutive roots of one level, or -1. */
  nextRun(roots: readonly ObjectRef[]): number {
    let length = 0
    for (const [at, { key, level }] of roots.entries()) {
      length = this.#damaged.has(key) ? 0 : level === roots[at - 1]?.level ? length + 1 : 1
      if (length === CHILDREN_MAX) return at + 1 - length
    }
    return -1
  }

  /** Replaces the next run by its catalog. */
  async combine(session: Session): Promise<void> {
    const { roots } = session.manifest
    const at = this.nextRun(roots)
    if (at < 0) return
    const read: Read = (ref, position, length) =>
      this.#deps.remote.read(ref, position, length).catch((error: unknown) => {
        if (isDamagedObject(error)) this.#damaged.add(ref.key)
        throw error
      })
    const catalog = await session.write(await catalogOf(read, roots.slice(at, at + CHILDREN_MAX), session.spend))
    await session.commit({ replace: { at, count: CHILDREN_MAX, by: [catalog] } })
  }

  /** Prunes every tree. `between` runs between two objects, and may append roots. */
  async sweep(session: Session, between: () => Promise<unknown>): Promise<{ hasChanged: boolean; hasMore: boolean }> {
    const { tieredTopics, store, remote } = this.#deps
    const { roots } = session.manifest
    this.#damaged.clear()
    // Every topic in these roots is already tracked, so an id that is missing here belongs to a topic that was removed.
    const names = new Map(Array.from(tieredTopics.all(), ([topic, { id }]) => [id, topic]))
    const floorOf = ({ topicId, queueId, generation }: Entry): number => {
      const topic = names.get(topicId) ?? ''
      const row = tieredTopics.get(topic)
      const isCurrent = row?.id === topicId && seriesOf(row, queueId).generation === generation
      return isCurrent ? store.queue(topic, queueId).min : Infinity
    }
    const sizes = new Map<number, [topic: string, id: number, messages: number, bytes: number]>()
    let rewrites = 0

    const prune = async (ref: ObjectRef, isRoot = false): Promise<ObjectRef | undefined> => {
      if (rewrites >= REWRITES_MAX) return ref
      await between()
      const entries = await directoryOf(remote.read, ref)
      await session.spend(entries.length)
      const live = entries.filter((entry) => entry.end > floorOf(entry))
      if (live.length === 0) return undefined
      for (const { topicId, queueId, first, end, bytes } of isRoot ? live : []) {
        const [topic, id, messages, total] = sizes.get(topicId) ?? [names.get(topicId) ?? '', topicId, 0, 0]
        sizes.set(topicId, [topic, id, messages + store.queue(topic, queueId).distance(first, end), total + bytes])
      }
      if (ref.level === 0) {
        if (!this.#isWorthRewriting(ref, entries, live, names)) return ref
        rewrites++
        return rewritePack(remote.read, session, ref, { entries: live })
      }
      const mask = entries.reduce((bits, entry) => (entry.first < floorOf(entry) ? bits | entry.where : bits), 0)
      if (mask === 0) return ref
      const children = await childrenOf(remote.read, ref)
      const kept: ObjectRef[] = []
      for (const [at, child] of children.entries()) {
        const pruned = (mask & (1 << at)) === 0 ? child : await prune(child)
        if (pruned !== undefined) kept.push(pruned)
      }
      if (kept.length === 0) return undefined
      if (children.every((child, at) => kept[at] === child)) return ref
      return session.write(await catalogOf(remote.read, kept, session.spend))
    }

    let hasChanged = false
    for (const root of roots) {
      const pruned = await prune(root, true).catch((error: unknown) => {
        if (!isDamagedObject(error)) throw error
        remote.failed('cleanup', error)
        return root
      })
      if (pruned === root) continue
      const at = session.manifest.roots.findIndex(({ key }) => key === root.key)
      await session.commit({ replace: { at, count: 1, by: pruned === undefined ? [] : [pruned] } })
      hasChanged = true
    }
    // Update the sizes, so that a topic's average message size reflects the messages that remain.
    if (hasChanged && rewrites < REWRITES_MAX) await session.commit({ sizes: [...sizes.values()] })
    return { hasChanged, hasMore: rewrites >= REWRITES_MAX }
  }

  /**
   * A pack that is at least half garbage is rewritten at once. Any other is rewritten only when the age of its messages
   * has doubled since the pack was written: a pack that was written when they were 2 days old is rewritten when they
   * are 4 days old. A removed message therefore stays in the store for at most as long again as it had existed, and a
   * pack is rewritten a logarithmic number of times.
   */
  #isWorthRewriting(
    { maxMs, writtenMs }: ObjectRef,
    entries: readonly Entry[],
    live: readonly Entry[],
    names: ReadonlyMap<number, string>,
  ): boolean {
    if (live.length === entries.length) return false
    const { clock, periodMs } = this.#deps
    const nowMs = clock.nowMs()
    const untilMs = nowMs + (nowMs - maxMs) * WAIT_FRACTION
    if (live.every((entry) => entry.maxMs + periodMs(names.get(entry.topicId) ?? '') <= untilMs)) return false
    return 2 * bytesOf(live) <= bytesOf(entries) || nowMs - writtenMs >= writtenMs - maxMs
  }
}

/**
 * Writes the records of `entries` whose CommitLog offsets lie in `[from, to)` as a new pack. Undefined if there are
 * none.
 */
export async function rewritePack(
  read: Read,
  session: Session,
  pack: ObjectRef,
  { entries, from = 0, to = Infinity }: { entries: readonly Entry[]; from?: number; to?: number },
): Promise<ObjectRef | undefined> {
  const records = await read(pack, bodyStart(pack), pack.length - bodyStart(pack))
  const builder = session.newPack()
  for (const { topicId, queueId, generation, where, bytes } of entries) {
    const series = { topicId, queueId, generation }
    for (let at = where; at < where + bytes; at += recordSize(records, at)) {
      if (recordOffset(records, at) >= from && recordOffset(records, at) < to) builder.add(series, records, at)
    }
    await session.spend(1 + (bytes >>> 8))
  }
  return builder.cost === 0 ? undefined : session.writePack(builder)
}
