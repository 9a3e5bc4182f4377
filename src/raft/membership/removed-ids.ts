/**
 * Ids that are out for good. All of them are remembered, however many: slaves without a disk that stays, as in containers, get
 * a new one with each of their starts, for years. Ids are given one after the other, so that these are few stretches.
 */
import type { NodeId, RemovedIds } from '../protocol/types.ts'

/** Of `n7` it is 7; of an id that is written otherwise, as `n007`, NaN. */
function numberOf(id: NodeId): number {
  const number = Number(id.slice(1))
  return id === `n${number}` ? number : Number.NaN
}

export function hasId(ids: RemovedIds, id: NodeId): boolean {
  const number = numberOf(id)
  return ids.some((some) => (typeof some === 'string' ? some === id : number >= some[0] && number <= some[1]))
}

/** Those and `more`, in as few stretches as they are. */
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

/** One by one, at most the last `count`. */
export function lastIds(ids: RemovedIds, count: number): readonly NodeId[] {
  const last: NodeId[] = []
  for (const some of ids.toReversed()) {
    if (typeof some === 'string') last.push(some)
    else for (let number = some[1]; number >= some[0] && last.length < count; number--) last.push(`n${number}`)
  }
  return last.slice(0, count).toReversed()
}

/** The highest number that any of them has; -1 of none. */
export function highestNumber(ids: RemovedIds): number {
  return Math.max(-1, ...ids.map((some) => (typeof some === 'string' ? Number(some.slice(1)) : some[1])))
}
