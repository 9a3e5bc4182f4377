/* oxlint-disable typescript/no-unsafe-type-assertion, typescript/no-unnecessary-type-parameters --
   the input is the output of a pinned release or a test program; a wrong shape fails the scenario */

export function shaped<T>(value: unknown): T {
  return value as T
}

export function parseJson<T>(text: string): T {
  return shaped<T>(JSON.parse(text))
}
