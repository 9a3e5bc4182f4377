/** The event trace of a run and its hash, which is used to verify determinism. */
export class Trace {
  readonly #onLine: ((line: string) => void) | undefined
  #hash = 0x811c9dc5
  #lines = 0

  constructor(onLine?: (line: string) => void) {
    this.#onLine = onLine
  }

  /** FNV-1a of all lines so far. */
  get hash(): string {
    return (this.#hash >>> 0).toString(16).padStart(8, '0')
  }

  get lines(): number {
    return this.#lines
  }

  /** Mixes data that is too large to trace, such as sent bytes, into the hash. */
  mix(value: number): void {
    this.#hash = Math.imul(this.#hash ^ value, 0x01000193)
  }

  write(atMs: number, text: string): void {
    const line = `${atMs.toFixed(1).padStart(9)} ${text}`
    this.#lines++
    for (let at = 0; at < line.length; at++) this.#hash = Math.imul(this.#hash ^ line.charCodeAt(at), 0x01000193)
    this.#onLine?.(line)
  }
}
