import { expect, test } from 'vitest'
import { systemClock } from '../../src/lib/clock.ts'
import { encodeLarge } from '../../src/net/large-body.ts'
import { defineBody, integer, mapOf, required } from '../../src/net/shape.ts'

const Table = defineBody({ before: required(mapOf(integer)), rows: required(mapOf(integer)), size: required(integer) })
const valueOf = (names: readonly string[]) => ({
  before: new Map([['rows', 1]]),
  rows: new Map(names.map((name) => [name, name.length])),
  size: 7,
})
const encode = (names: readonly string[]) => encodeLarge(systemClock, [Table, 'rows'], names, valueOf)
const namesOf = (length: number, nameLength = 0) => Array.from({ length }, (_, at) => `n${at}`.padEnd(nameLength))

test.each([0, 1, 50, 51, 2_000])('encodes %i rows like the schema does', async (count) => {
  expect(String(await encode(namesOf(count)))).toBe(String(Table.encode(valueOf(namesOf(count)))))
})

test('rejects a body that would not fit in a frame', async () => {
  await expect(encode(namesOf(2_000, 9_000))).rejects.toMatchObject({ code: 'REMOTING_FRAME_TOO_LARGE' })
})

test('limits the number of large listings, but not of small ones', async () => {
  const outcomes = await Promise.allSettled(
    [...Array.from({ length: 9 }, () => namesOf(2_000)), namesOf(10)].map(encode),
  )
  expect(outcomes.flatMap(({ status }, at) => (status === 'rejected' ? at : []))).toEqual([8])
})
