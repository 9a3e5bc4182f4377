import type { Random } from '../../lib/prng.ts'

export function flipRandomBit(bytes: Buffer, random: Random): void {
  const at = random.integer(0, bytes.length - 1)
  bytes.writeUInt8(bytes.readUInt8(at) ^ (1 << random.integer(0, 7)), at)
}
