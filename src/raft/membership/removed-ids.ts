/**
 * The set of permanently removed node ids. It is never pruned, and slaves on ephemeral disks get a new id on every
 * start. Ids are assigned sequentially, so the set is stored compactly as ranges.
 */
import type { NodeId, RemovedIds } from '../protocol/types.ts'

/** Returns 7 for `n7`, and NaN for a non-canonical id such as `n007`. */
function numberOf(id: NodeId): number {
  const number = Number(id.slice(1))
  return id === `n${number}` ? number : Number.NaN
}

export function hasId(ids: RemovedIds, id: NodeId): boolean {
  const number = numberOf(id)
  return ids.some((some) => (typeof some === 'string' ? some === id : number >= some[0] && number <= some[1]))
}

/** Adds `added` to the set and merges adjacent ranges. */
export function withIds(ids: RemovedIds, more: readonly NodeId[]): RemovedIds {
  const others = new Set<NodeId>()
  const stretches: (readonly [first: number, last: number])[] = []
  for (const some of [...ids, ...more]) {
    if (typeof some !== 'string') stretches.push(some)
    else if (Number.isNaN(numberOf(some))) others.add(some)
    else stretches.push([numberOf(some), numberOf(some)])
  }
  const joined: [first: number, last: number][] = []
  for (const [first, last] of stretches.sort((a, b) => a[0] - b[0])) {
    const before = joined.at(-1)
    if (before !== undefined && first <= before[1] + 1) before[1] = Math.max(before[1], last)
    else joined.push([first, last])
  }
  return [...others, ...joined.map(([first, last]) => (first === last ? `n${first}` : ([first, last] as const)))]
}

export function withoutId(ids: RemovedIds, id: NodeId): RemovedIds {
  const number = numberOf(id)
  return ids.flatMap((some): RemovedIds => {
    if (!hasId([some], id)) return [some]
    if (typeof some === 'string') return []
    const beside = [[some[0], number - 1] as const, [number + 1, some[1]] as const]
    return beside.filter(([first, last]) => first <= last)
  })
}

/** Expands the last `count` ids of the set. */
export function lastIds(ids: RemovedIds, count: number): readonly NodeId[] {
  const last: NodeId[] = []
  for (const some of ids.toReversed()) {
    if (typeof some === 'string') last.push(some)
    else for (let number = some[1]; number >= some[0] && last.length < count; number--) last.push(`n${number}`)
  }
  return last.slice(0, count).toReversed()
}

/** The highest id number in the set; -1 if it is empty. */
export function highestNumber(ids: RemovedIds): number {
  return Math.max(-1, ...ids.map((some) => (typeof some === 'string' ? Number(some.slice(1)) : some[1])))
}
