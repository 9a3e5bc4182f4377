/**
 * Wraps a pure function of up to three primitive values, so that repeating the last call does not repeat its work. The
 * steps of one request often derive the same value. For a key, reusing the string also saves hashing it for each map.
 */
export function rememberLast<Result, A, B = void, C = void>(
  compute: (a: A, b: B, c: C) => Result,
): (a: A, b: B, c: C) => Result {
  let last: { readonly a: A; readonly b: B; readonly c: C; readonly result: Result } | undefined
  return (a, b, c) => {
    if (last === undefined || a !== last.a || b !== last.b || c !== last.c) last = { a, b, c, result: compute(a, b, c) }
    return last.result
  }
}
