/** The number at `path` in a JSON document. Throws if it is missing or not a number. */
export function numberAt(text: string, ...path: readonly string[]): number {
  let value: unknown = JSON.parse(text)
  for (const name of path) {
    value =
      typeof value === 'object' && value !== null
        ? new Map<string, unknown>(Object.entries(value)).get(name)
        : undefined
  }
  if (typeof value !== 'number') throw new Error(`no number at ${path.join('.')} of ${text.slice(0, 200)}`)
  return value
}
