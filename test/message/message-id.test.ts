import { fc, it } from '@fast-check/vitest'
import { expect } from 'vitest'
import { encodeOffsetMessageId, offsetMessageIds } from '../../src/message/message-id.ts'

const storeHost = { ip: Uint8Array.of(10, 0, 0, 7), port: 10_911 }
const offset = fc.oneof(
  fc.nat(200_000),
  fc.maxSafeNat(),
  fc.constantFrom(65_535, 65_536, 2 ** 32 - 1, 2 ** 32, 2 ** 48),
)

it.prop([fc.array(offset, { maxLength: 20 })])('cached offset ids equal individually encoded ones', (offsets) => {
  const idOf = offsetMessageIds(storeHost)
  expect(offsets.map(idOf)).toEqual(offsets.map((one) => encodeOffsetMessageId(storeHost, one)))
})
