/** Seeded mutations of values, JSON documents and bytes. */
import { assert } from '../../src/lib/assert.ts'
import type { Random } from '../../src/lib/prng.ts'

export function pick<Item>(random: Random, items: readonly Item[]): Item {
  const item = items[random.integer(0, items.length - 1)]
  assert(item !== undefined, 'cannot pick from an empty list')
  return item
}

export const chance = (random: Random, probability: number): boolean => random.next() < probability

export const edgeNumbers: readonly number[] = [
  0,
  1,
  -1,
  -2,
  7,
  255,
  1_025,
  65_536,
  2 ** 31 - 1,
  -(2 ** 31),
  2 ** 31,
  2 ** 32,
  2 ** 48,
  2 ** 53 - 1,
  -(2 ** 53),
  2 ** 63,
  0.5,
  1e308,
]

export const edgeTexts: readonly string[] = [
  '',
  ' ',
  'null',
  'NaN',
  'true',
  '-1',
  '__proto__',
  'constructor',
  '../../fuzz',
  'a@b',
  'a b c d e f g h',
  '\u0000',
  '\u0001\u0002',
  '\ud800',
  'ü😀',
  '%RETRY%',
  '%RETRY%fuzz',
  '%DLQ%fuzz',
  '*',
  'SQL92',
  "a > 1 AND b IN ('x')",
  '('.repeat(5_000),
  'a||'.repeat(3_000),
  'x'.repeat(128),
  'x'.repeat(256),
  '9'.repeat(400),
  'x'.repeat(40_000),
]

/** `value` with a few of its parts replaced, removed or repeated. */
export function mutateValue(random: Random, value: unknown, rate = 0.08): unknown {
  if (chance(random, rate)) {
    const sameType = typeof value === 'number' ? edgeNumbers : edgeTexts
    return pick<unknown>(
      random,
      chance(random, 0.7) ? sameType : [null, true, [], {}, [value], { value }, ...edgeNumbers],
    )
  }
  if (Array.isArray(value)) {
    const items = value.map((item) => mutateValue(random, item, rate))
    // Nested repetitions would otherwise multiply to gigabytes.
    const isRepeated = chance(random, rate) && JSON.stringify(items).length < 50_000
    return isRepeated ? Array.from({ length: 50 }, () => items).flat() : items
  }
  if (typeof value !== 'object' || value === null) return value
  const kept = Object.entries(value).filter(() => !chance(random, rate / 2))
  return Object.fromEntries(kept.map(([name, item]) => [name, mutateValue(random, item, rate)]))
}

/** A copy of `bytes` with bytes flipped, integers overwritten, or its end cut off. */
export function mutateBytes(random: Random, bytes: Buffer): Buffer {
  if (bytes.length < 4) return bytes
  const copy = Buffer.from(bytes)
  for (let left = random.integer(1, 4); left > 0; left--) {
    const at = random.integer(0, copy.length - 4)
    if (chance(random, 0.5)) copy[at] = random.integer(0, 255)
    else copy.writeInt32BE(pick(random, edgeNumbers) | 0, at)
  }
  return chance(random, 0.2) ? copy.subarray(0, random.integer(1, copy.length)) : copy
}

/** JSON of about `bytes` bytes that is as expensive to parse as possible. */
export function costlyJson(kind: 'nested' | 'objects' | 'keys', bytes: number): string {
  if (kind === 'nested') return `{"x":${'['.repeat(bytes / 2)}${']'.repeat(bytes / 2)}}`
  if (kind === 'objects') return `{"x":[${'{},'.repeat(bytes / 3)}0]}`
  return `{${Array.from({ length: bytes / 10 }, (_, at) => `"k${at.toString(36)}":0`).join(',')}}`
}
