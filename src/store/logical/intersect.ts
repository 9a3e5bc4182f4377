/** Finds the messages that are listed under several names, by leapfrogging: the rarest name determines the cost. */
import type { Entries } from './run-file.ts'

const PAGE_ENTRIES = 128

/**
 * The first `limit` entries that all `names` have from the log offset `from` on. `search` returns those of one name.
 * After about `searchesMax` searches the result `isPartial`: it covers only the log up to its last entry, which need
 * not have all names.
 *
 * A name is consulted only where all earlier ones agree, so names that exclude little should come last.
 */
export async function intersect(
  names: readonly string[],
  search: (name: string, from: number, count: number) => Promise<Entries>,
  from: number,
  limit: number,
  searchesMax: number,
): Promise<{ readonly entries: Entries; readonly isPartial: boolean }> {
  const count = names.length === 1 ? limit : PAGE_ENTRIES
  const cursors = names.map((name) => ({ name, page: [] as Entries, at: 0, isLastPage: false }))
  const entries: Entries = []
  let offset = from
  let searches = 0
  let turn = 0
  while (entries.length < 2 * limit) {
    const cursor = cursors[turn]
    if (cursor === undefined) break
    while ((cursor.page[cursor.at + 1] ?? Infinity) < offset) cursor.at += 2
    if (cursor.at === cursor.page.length && !cursor.isLastPage) {
      cursor.page = await search(cursor.name, offset, count)
      cursor.at = 0
      cursor.isLastPage = cursor.page.length < 2 * count
      searches++
    }
    const queueOffset = cursor.page[cursor.at]
    const next = cursor.page[cursor.at + 1]
    if (queueOffset === undefined || next === undefined) break
    if (searches > searchesMax + 2 * names.length) return { entries: [...entries, queueOffset, next], isPartial: true }
    turn = next === offset || turn === 0 ? turn + 1 : 0
    offset = next
    if (turn < cursors.length) continue
    entries.push(queueOffset, offset++)
    turn = 0
  }
  return { entries, isPartial: false }
}
