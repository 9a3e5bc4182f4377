/**
 * Java's `String.hashCode`: s[0]·31^(n-1) + … + s[n-1] over UTF-16 code units, in int32 arithmetic. RocketMQ uses it
 * for tags in ConsumeQueues and subscriptions, and for `topic#key` in the key index. It is incremental: hashCode(a + b)
 * equals hashCode(b) seeded with hashCode(a).
 */

export function javaHashCode(text: string, seed = 0): number {
  let hash = seed
  for (let i = 0; i < text.length; i++) hash = (Math.imul(hash, 31) + text.charCodeAt(i)) | 0
  return hash
}

/** `String.hashCode` of the UTF-8 text in `bytes[start, end)`. Does not allocate for ASCII. */
export function javaHashCodeOfBytes(bytes: Buffer, start: number, end: number, seed = 0): number {
  let hash = seed
  for (let i = start; i < end; i++) {
    const byte = bytes[i] ?? 0
    if (byte >= 0x80) return javaHashCode(bytes.toString('utf8', start, end), seed)
    hash = (Math.imul(hash, 31) + byte) | 0
  }
  return hash
}

/** The tags code of a message: 0 without tags (RocketMQ MessageExtBrokerInner.tagsString2tagsCode). */
export function tagsCode(tags: string | undefined): number {
  return tags === undefined ? 0 : javaHashCode(tags)
}
