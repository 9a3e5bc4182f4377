/** Encodes response bodies that contain a whole table, over as many event loop turns as necessary. */
import { assert } from '../lib/assert.ts'
import type { Clock } from '../lib/clock.ts'
import { admitListing, workMeter } from '../lib/pacing.ts'
import { remotingErrors } from './errors.ts'
import { toJson } from './json-dialect.ts'
import type { Body, Shape } from './shape.ts'

/** Clients close the connection at a frame over 16 MiB. The rest is for the header. */
const BODY_BYTES_MAX = 16 * 1024 * 1024 - 4_096
const ROWS_PER_PIECE = 50
/** The cost of encoding a row, in the units of `pace`. */
const ROW_UNITS = 6

/**
 * Encodes a body whose `member` is a list or a map of `rows`. `valueOf` returns the body for some of the rows, and
 * `weightOf` counts a row that contains others. Rejects with `REMOTING_FRAME_TOO_LARGE`, or like `admitListing`.
 */
export async function encodeLarge<Value, Member extends keyof Value & string, Row>(
  clock: Pick<Clock, 'endOfTurn'>,
  [body, member]: readonly [
    Body<Value> & { readonly members: Readonly<Record<NoInfer<Member>, Shape<unknown>>> },
    Member,
  ],
  rows: readonly Row[],
  valueOf: (rows: readonly Row[]) => NoInfer<Value>,
  weightOf: (row: Row) => number = () => 1,
): Promise<Buffer> {
  const envelope = body.encode(valueOf([]))
  const label = `"${member}":`
  assert(envelope.includes(label), 'the body has no member %', member)
  const at = envelope.lastIndexOf(label) + label.length + 1
  return admitListing(clock, rows.length * ROW_UNITS, async () => {
    const spend = workMeter(clock)
    const pieces: Buffer[] = []
    let start = 0
    let weight = 0
    let bytes = envelope.length
    for (const [position, row] of rows.entries()) {
      weight += weightOf(row)
      if (weight < ROWS_PER_PIECE && position < rows.length - 1) continue
      const items = toJson(body.members[member].write(valueOf(rows.slice(start, position + 1))[member])).slice(1, -1)
      const piece = Buffer.from(start === 0 ? items : `,${items}`)
      bytes += piece.length
      if (bytes > BODY_BYTES_MAX) {
        const message = `${rows.length} rows do not fit in a response of 16 MiB; request a page or a part of them`
        throw remotingErrors.create('REMOTING_FRAME_TOO_LARGE', message)
      }
      pieces.push(piece)
      await spend(weight * ROW_UNITS)
      start = position + 1
      weight = 0
    }
    return Buffer.concat([envelope.subarray(0, at), ...pieces, envelope.subarray(at)])
  })
}
