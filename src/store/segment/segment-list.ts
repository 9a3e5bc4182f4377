/** The retained segments in order, searchable by offset or index. Never empty; the last segment is active. */
import { assert, present } from '../../lib/assert.ts'
import { partitionPoint } from '../../lib/partition-point.ts'
import type { LogPosition } from '../common/log-position.ts'
import { Segment } from './segment.ts'

export class SegmentList {
  #segments: Segment[]

  constructor(segments: readonly Segment[]) {
    assert(segments.length > 0, 'a log must have a segment')
    this.#segments = [...segments]
  }

  get all(): readonly Segment[] {
    return this.#segments
  }

  get first(): Segment {
    return present(this.#segments[0], 'first segment')
  }

  get last(): Segment {
    return present(this.#segments.at(-1), 'last segment')
  }

  atOffset(offset: number): Segment | undefined {
    const found = this.#lastWhere((segment) => segment.start.offset <= offset)
    return found !== undefined && offset < found.end.offset ? found : undefined
  }

  atIndex(index: number): Segment | undefined {
    const found = this.#lastWhere((segment) => segment.start.index < index)
    return found !== undefined && index <= found.end.index ? found : undefined
  }

  /** Starts a new active segment. */
  roll(start: LogPosition): Segment {
    assert(start.offset === this.last.end.offset, 'a segment must start at the end of the previous one')
    const segment = new Segment(start)
    this.#segments.push(segment)
    return segment
  }

  /** Truncates the log. A segment that starts exactly at `to` remains, empty. */
  truncateAfter(to: LogPosition): void {
    while (this.last.start.offset > to.offset) this.#segments.pop()
    this.last.truncateAfter(to)
  }

  /** Removes and returns the segments entirely below `offset`, except the active one. */
  dropBefore(offset: number): Segment[] {
    let keepFrom = 0
    while (keepFrom < this.#segments.length - 1) {
      if (present(this.#segments[keepFrom], 'segment').end.offset > offset) break
      keepFrom++
    }
    return this.#segments.splice(0, keepFrom)
  }

  replace(segment: Segment): void {
    this.#segments = [segment]
  }

  #lastWhere(predicate: (segment: Segment) => boolean): Segment | undefined {
    return this.#segments[partitionPoint(this.#segments, predicate) - 1]
  }
}
