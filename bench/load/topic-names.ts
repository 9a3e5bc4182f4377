/** Expands `NAME*N` to `NAME-0` … `NAME-(N-1)`. Any other name is returned unchanged. */
export function topicNames(pattern: string): readonly string[] {
  const [, name, count] = /^(.*)\*(\d+)$/.exec(pattern) ?? []
  if (name === undefined) return [pattern]
  return Array.from({ length: Number(count) }, (_, at) => `${name}-${at}`)
}
