import { pageIndexOf, UNITS_PER_PAGE } from '../pages/page-layout.ts'

/**
 * The first queueOffset in [min, next) that `isBefore` is false of; `next` when there is none. `isBefore` must be true up to
 * some place of the queue, and false from there on; `isPageStart` says that only the first unit of a page is asked for. The queue
 * is not empty.
 */
export async function searchQueue(
  { min, next }: { readonly min: number; readonly next: number },
  isBefore: (queueOffset: number, isPageStart: boolean) => Promise<boolean>,
): Promise<number> {
  // Invariant: page `low` begins before the place (the first one is not looked at), page `high` does not.
  let low = pageIndexOf(min)
  let high = pageIndexOf(next - 1) + 1
  while (high - low > 1) {
    const middle = (low + high) >> 1
    if (await isBefore(middle * UNITS_PER_PAGE, true)) low = middle
    else high = middle
  }
  let from = Math.max(min, low * UNITS_PER_PAGE)
  let to = Math.min(next, (low + 1) * UNITS_PER_PAGE)
  while (from < to) {
    const middle = (from + to) >> 1
    if (await isBefore(middle, false)) from = middle + 1
    else to = middle
  }
  return from
}
