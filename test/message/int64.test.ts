import { expect, test } from 'vitest'
import { isSafeInt64, readInt64 } from '../../src/message/int64.ts'

const SAFE = BigInt(Number.MAX_SAFE_INTEGER)

test.each([
  [0n, true],
  [-1n, true],
  [SAFE, true],
  [-SAFE, true],
  [SAFE + 1n, false],
  [-SAFE - 1n, false],
  [2n ** 63n - 1n, false],
  [-(2n ** 63n), false],
])('reads %s as a number only if it is a safe integer', (value, isSafe) => {
  const bytes = Buffer.alloc(11, 0xff)
  bytes.writeBigInt64BE(value, 3)
  expect([isSafeInt64(bytes, 3), readInt64(bytes, 3)]).toEqual([isSafe, isSafe ? Number(value) : Number.NaN])
})
