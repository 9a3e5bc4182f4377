/**
 * Controls an end-to-end load generator: one process with a producer and a consumer. Its argument is the system's
 * address. It reads one command per line and answers each with a `Window` as one line of JSON:
 *
 * | Command | Effect |
 * | --- | --- |
 * | `open TOPIC MODE [ADDRESS]` | Replaces the clients with ones for a new topic. JVMs outlive a system, and move to `ADDRESS`. |
 * | `start BYTES RATE IN_FLIGHT [FILE]` | Starts sending; a rate of 0 is a closed loop. The RaftMQ and Java generators may already be sending, and then change their rate without a pause. `FILE` holds `jsonBodies` for other languages. |
 * | `report` | None |
 * | `stop` | Stops sending and waits for the sends in flight |
 * | `close` | Closes the clients, and deletes the topic if that frees its space |
 *
 * The first eight bytes of a body are replaced with the time at which it was due, from which the handler computes its
 * latency.
 */
import type { ChildProcess } from 'node:child_process'
import { createInterface } from 'node:readline'
import * as z from 'zod/mini'
import type { Children } from '../children.ts'
import type { LoadCommand } from '../load/loads.ts'
import { Failures, sumOf } from './failures.ts'

/** What happened since the previous answer. */
export const Window = z.object({
  seconds: z.number(),
  /** The sends that were passed to the client. */
  started: z.number(),
  acknowledged: z.number(),
  failures: Failures,
  delivered: z.number(),
  /** Acknowledged minus delivered messages since `open`. */
  backlog: z.number(),
  /** Publish-to-handler latency in milliseconds. */
  p50: z.number(),
  p99: z.number(),
})
export type Window = z.infer<typeof Window>

/** DLedger needs minutes to store the backlog of a workload in the deployed layout. */
const ANSWER_TIMEOUT_MS = 240_000
const STDERR_TAIL_CHARS = 4_096

export class Generator<Answer extends Window = Window> {
  readonly #answer: z.ZodMiniType<Answer>
  readonly #child: ChildProcess
  readonly #lines: AsyncIterator<string>
  #stderr = ''
  #isKilled = false
  #failures: Failures = {}

  constructor(children: Children, { command, args }: LoadCommand, answer: z.ZodMiniType<Answer>, ...further: string[]) {
    this.#answer = answer
    const child = children.start(command, [...args, ...further], { stdio: 'pipe' })
    if (child.stdout === null) throw new Error('the load generator has no stdout')
    this.#child = child
    this.#lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
    const record = (output: unknown): void => {
      this.#stderr = (this.#stderr + String(output)).slice(-STDERR_TAIL_CHARS)
    }
    child.on('error', record)
    child.stdin?.on('error', record)
    child.stderr?.on('data', record)
  }

  get pid(): number {
    return this.#child.pid ?? 0
  }

  /** Rejects with the generator's stderr if it exits or hangs. */
  async run(...words: readonly (string | number)[]): Promise<Answer> {
    const command = words.join(' ')
    const timer = setTimeout(() => this.kill(), ANSWER_TIMEOUT_MS)
    try {
      this.#child.stdin?.write(`${command}\n`)
      for (let line = await this.#lines.next(); line.done !== true; line = await this.#lines.next()) {
        if (!line.value.startsWith('{"')) continue
        const window = this.#answer.parse(JSON.parse(line.value))
        this.#failures = sumOf([this.#failures, window.failures])
        return window
      }
      throw new Error(`the load generator did not answer "${command.split('\t')[0]}": ${this.#stderr.trim()}`)
    } finally {
      clearTimeout(timer)
    }
  }

  /** The failures of all answers since the previous call, including those outside of any measurement. */
  takeFailures(): Failures {
    const failures = this.#failures
    this.#failures = {}
    return failures
  }

  get isAlive(): boolean {
    return this.#child.exitCode === null && this.#child.signalCode === null && !this.#isKilled
  }

  kill(): void {
    this.#isKilled = true
    this.#child.kill('SIGKILL')
  }
}
