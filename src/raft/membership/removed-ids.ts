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
  return ids.some((item) => (typeof item === 'string' ? item === id : number >= item[0] && number <= item[1]))
}

/** Adds `added` to the set and merges adjacent ranges. */
export function withIds(ids: RemovedIds, added: readonly NodeId[]): RemovedIds {
  const nonCanonical = new Set<NodeId>()
  const ranges: (readonly [first: number, last: number])[] = []
  for (const item of [...ids, ...added]) {
    if (typeof item !== 'string') ranges.push(item)
    else if (Number.isNaN(numberOf(item))) nonCanonical.add(item)
    else ranges.push([numberOf(item), numberOf(item)])
  }
  const merged: [first: number, last: number][] = []
  for (const [first, last] of ranges.sort((a, b) => a[0] - b[0])) {
    const previous = merged.at(-1)
    if (previous !== undefined && first <= previous[1] + 1) previous[1] = Math.max(previous[1], last)
    else merged.push([first, last])
  }
  return [...nonCanonical, ...merged.map(([first, last]) => (first === last ? `n${first}` : ([first, last] as const)))]
}

export function withoutId(ids: RemovedIds, id: NodeId): RemovedIds {
  const number = numberOf(id)
  return ids.flatMap((item): RemovedIds => {
    if (!hasId([item], id)) return [item]
    if (typeof item === 'string') return []
    const remainder = [[item[0], number - 1] as const, [number + 1, item[1]] as const]
    return remainder.filter(([first, last]) => first <= last)
  })
}

/** Expands the last `count` ids of the set. */
export function lastIds(ids: RemovedIds, count: number): readonly NodeId[] {
  const last: NodeId[] = []
  for (const item of ids.toReversed()) {
    if (typeof item === 'string') last.push(item)
    else for (let number = item[1]; number >= item[0] && last.length < count; number--) last.push(`n${number}`)
  }
  return last.slice(0, count).toReversed()
}

/** The highest id number in the set; -1 if it is empty. */
export function highestNumber(ids: RemovedIds): number {
  return Math.max(-1, ...ids.map((item) => (typeof item === 'string' ? Number(item.slice(1)) : item[1])))
}
