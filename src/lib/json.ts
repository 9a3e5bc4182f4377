/** Like `JSON.parse`, but returns undefined for text that is not JSON. The caller validates the value. */
export function tryParseJson(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return undefined
  }
}
