/** Damage in transit, for tests of checksums. */
import { seededRandom } from '../../src/lib/prng.ts'

export interface Damaged {
  readonly bytes: Buffer
  readonly at: number
  /** For the message of a failed assertion. */
  readonly where: string
}

/** For every position of `intact`: a copy with each of `bits` flipped, and one with a random change of that byte. */
export function* damagedCopies(intact: Buffer, bits = [0, 1, 2, 3, 4, 5, 6, 7]): Generator<Damaged> {
  const random = seededRandom(intact.length)
  for (let at = 0; at < intact.length; at++) {
    for (const mask of [...bits.map((bit) => 1 << bit), random.integer(1, 255)]) {
      const bytes = Buffer.from(intact)
      bytes.writeUInt8(intact.readUInt8(at) ^ mask, at)
      yield { bytes, at, where: `byte ${at} of ${intact.length}, mask ${mask}` }
    }
  }
}
