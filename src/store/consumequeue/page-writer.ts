/**
 * Units in memory → pages on disk. `cutPages` looks at queues in one turn and says up to where each is written; the writing
 * then takes its time while queues go on growing, for units are never changed, and what is not written stays in memory.
 */
import { present } from '../../lib/assert.ts'
import type { Chunk, ConsumeQueue } from './consume-queue.ts'
import { UNIT_BYTES } from '../pages/consume-queue-unit.ts'
import {
  PAGE_BYTES,
  PAGE_HEADER_BYTES,
  UNITS_PER_PAGE,
  pageIndexOf,
  unitAt,
  writePageHeader,
} from '../pages/page-layout.ts'
import type { PageStore, PageWrite } from '../pages/page-store.ts'

/** So many are made, written and synced at a time: 8 MiB on disk, where each is of a page of its own. */
const WRITES_AT_A_TIME = 2_048
const PAGES_TOGETHER = 64

/**
 * Cuts each of `queues`, all of its units or its full pages (`ConsumeQueue.cut`), and gives pages to units that have none.
 * Returns the queues that have something to write.
 */
export function cutPages(queues: Iterable<ConsumeQueue>, pages: PageStore, isWhole: boolean): readonly ConsumeQueue[] {
  const written: ConsumeQueue[] = []
  for (const queue of queues) {
    if (queue.isRemoved || !queue.cut(isWhole)) continue
    written.push(queue)
    for (let pageIndex = pageIndexOf(queue.written); pageIndex <= pageIndexOf(queue.pagedTo - 1); pageIndex++) {
      if (queue.pageNumber(pageIndex) === undefined) queue.addPage(pageIndex, pages.allocate())
    }
  }
  return written
}

/** Writes what was cut and makes it durable. Its units need not stay in memory for it any more. */
export async function writePages(queues: readonly ConsumeQueue[], pages: PageStore): Promise<void> {
  for (const writes of writesOf(queues)) {
    await pages.write(writes)
    // Syncs of the log wait for what is written here: it must not be much.
    await pages.sync()
  }
  for (const queue of queues) if (!queue.isRemoved) queue.markWritten()
}

/** The writes of the cut, some at a time; they are made as they are asked for, or all would be in memory at once. */
function* writesOf(queues: readonly ConsumeQueue[]): Generator<PageWrite[]> {
  let writes: PageWrite[] = []
  const room = roomForPages()
  for (const queue of queues) {
    // What ended since the cut needs no pages any more.
    if (!queue.isRemoved) addWrites(writes, queue, room)
    if (writes.length < WRITES_AT_A_TIME) continue
    yield writes
    writes = []
  }
  if (writes.length > 0) yield writes
}

/** Of queueOffsets. */
interface Span {
  readonly from: number
  readonly end: number
}

/** Gives `length` bytes, at most a page, of any content. */
type Room = (length: number) => Buffer

/** Thousands of pages, each by itself, would stay with malloc's heap long after they are written (`cluster/node-environment.ts`). */
function roomForPages(): Room {
  let rest = Buffer.alloc(0)
  return (length) => {
    if (rest.length < length) rest = Buffer.allocUnsafeSlow(PAGES_TOGETHER * PAGE_BYTES)
    const bytes = rest.subarray(0, length)
    rest = rest.subarray(length)
    return bytes
  }
}

function addWrites(writes: PageWrite[], queue: ConsumeQueue, room: Room): void {
  for (const chunk of queue.chunks) {
    const end = Math.min(chunk.first + chunk.count, queue.pagedTo)
    const from = Math.max(chunk.first, queue.written)
    if (from >= end) continue
    const pageIndex = pageIndexOf(from)
    const pageNumber = present(queue.pageNumber(pageIndex), 'the page that the cut gave')
    if (pageIndex < queue.headered) writes.push({ pageNumber, at: unitAt(from), bytes: unitsOf(chunk, from, end) })
    else writes.push({ pageNumber, at: 0, bytes: pageOf(queue.number, chunk, { from, end }, room) })
  }
}

function unitsOf({ first, bytes }: Chunk, from: number, end: number): Buffer {
  return bytes.subarray((from - first) * UNIT_BYTES, (end - first) * UNIT_BYTES)
}

/** The page that has the chunk's units `[from, end)`, as `newPage` gives it: where the chunk lies in one, that. */
export function pageOf(queueNumber: number, chunk: Chunk, { from, end }: Span, room: Room): Buffer {
  const { page, first, firstTimestampMs } = chunk
  if (page === undefined || from !== first) {
    return newPage(queueNumber, { first: from, firstTimestampMs, bytes: unitsOf(chunk, from, end) }, room)
  }
  writePageHeader(page.bytes, 0, { queueNumber, pageIndex: pageIndexOf(first), firstTimestampMs, firstUnit: 0 })
  return page.bytes.subarray(0, PAGE_HEADER_BYTES + (end - first) * UNIT_BYTES)
}

/** A page as it lies on disk, up to its last unit. */
export function newPage(queueNumber: number, units: Omit<Chunk, 'count' | 'page'>, room: Room): Buffer {
  const { first, firstTimestampMs, bytes } = units
  const firstUnit = first % UNITS_PER_PAGE
  const page = room(PAGE_HEADER_BYTES + firstUnit * UNIT_BYTES + bytes.length).fill(0, 0, unitAt(first))
  writePageHeader(page, 0, { queueNumber, pageIndex: pageIndexOf(first), firstTimestampMs, firstUnit })
  page.set(bytes, unitAt(first))
  return page
}
