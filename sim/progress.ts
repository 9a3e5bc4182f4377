/** Reports progress on stderr: one updating line on a terminal, otherwise a line every 30 s. */
export interface ProgressDeps {
  readonly what: string
  /** The run ends after `count` items or `budgetMs`. One of them is infinite. */
  readonly count: number
  readonly budgetMs: number
}

const LINE_EVERY_MS = 30_000

export class Progress {
  readonly #deps: ProgressDeps
  readonly #startMs = performance.now()
  #lineMs = 0

  constructor(deps: ProgressDeps) {
    this.#deps = deps
  }

  show(done: number, failed: number): void {
    const { what: label, count, budgetMs } = this.#deps
    const elapsedMs = performance.now() - this.#startMs
    const leftS = Math.round(Math.max(0, Math.min(budgetMs - elapsedMs, (elapsedMs / done) * (count - done))) / 1000)
    const line = `${done} ${label}, ${failed} failed, about ${leftS} s left`
    if (process.stderr.isTTY) process.stderr.write(`\r\x1b[K${line}`)
    else if (elapsedMs - this.#lineMs > LINE_EVERY_MS) {
      this.#lineMs = elapsedMs
      process.stderr.write(`${line}\n`)
    }
  }

  end(): void {
    if (process.stderr.isTTY) process.stderr.write('\r\x1b[K')
  }
}
