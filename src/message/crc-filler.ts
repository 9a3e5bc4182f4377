/** Four bytes that give what they end any CRC-32 (the polynomial of zlib, reflected): each step of the register can be taken back. */
export const CRC_POLYNOMIAL = 0xedb88320

export const CRC_FILLER_BYTES = 4

/** What has to follow bytes whose CRC-32 is `before`, little-endian, for `wanted` to be that of all. */
export function crcFiller(before: number, wanted: number): number {
  let register = ~wanted
  // Only a step that took in the polynomial leaves the top bit set.
  for (let bit = 0; bit < 32; bit++) {
    register = register < 0 ? ((register ^ CRC_POLYNOMIAL) << 1) | 1 : register << 1
  }
  return register ^ ~before
}
