/** Traffic from the stock Java client: one process with producers and a consumer (`java/RecordedLoad.java`). */
import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { systemClock } from '../src/lib/clock.ts'
import { linesOf, startJava, stop } from '../testkit/java/jvm.ts'
import { programClassPath } from '../testkit/java/maven.ts'
import { checkout } from '../testkit/paths.ts'
import { parseJavaEvent, type JavaEvent } from './java-events.ts'
import type { Traffic, TrafficRequest } from './traffic.ts'

const READY_WITHIN_MS = 60_000
/** Every send completes within the client's 3 s timeout, retries included. */
const STOPPED_WITHIN_MS = 30_000
const CLOSED_WITHIN_MS = 10_000
const STDERR_TAIL_CHARS = 4_096

/** Compiles the program if necessary and returns its class path. Rejects if Maven cannot resolve the client. */
export const javaProgram = (): Promise<string> =>
  programClassPath('client-5.5', join(checkout, 'chaos/java/RecordedLoad.java'))

export class JavaTraffic implements Traffic {
  readonly #request: TrafficRequest
  readonly #pullRetryMs: number | undefined
  readonly #waiting = new Map<string, () => void>()
  #child: ChildProcess | undefined
  /** The offset from the program's clock to ours. Undefined before its first line. */
  #shiftMs: number | undefined
  #lastMs = 0
  #stderr = ''

  /** `pullRetryMs` overrides the consumer's `pullTimeDelayMillsWhenException`. */
  constructor(request: TrafficRequest, pullRetryMs?: number) {
    this.#request = request
    this.#pullRetryMs = pullRetryMs
  }

  async start(): Promise<void> {
    const { namesrv, topic, run, group, ratePerSecond } = this.#request
    const retryMs = this.#pullRetryMs
    const child = startJava({
      classPath: await javaProgram(),
      main: 'RecordedLoad',
      arguments: [namesrv, topic, run, group, String(ratePerSecond), ...(retryMs === undefined ? [] : [`${retryMs}`])],
      properties: { 'rocketmq.client.logUseSlf4j': 'false' },
    })
    this.#child = child
    child.stderr?.on('data', (chunk: Buffer) => {
      this.#stderr = (this.#stderr + chunk.toString()).slice(-STDERR_TAIL_CHARS)
    })
    child.stdin?.on('error', () => {})
    linesOf(child, (line) => {
      const event = parseJavaEvent(line, topic)
      if (event !== undefined) this.#onEvent(event)
    })
    await this.#waitFor('ready', READY_WITHIN_MS)
  }

  async stopSends(): Promise<void> {
    if (this.#child === undefined) return
    const stopped = this.#waitFor('stopped', STOPPED_WITHIN_MS)
    this.#child.stdin?.write('stop\n')
    await stopped
  }

  async close(): Promise<void> {
    const child = this.#child
    if (child === undefined || child.exitCode !== null) return
    const exit = once(child, 'exit')
    child.stdin?.end()
    const timer = systemClock.after(CLOSED_WITHIN_MS, () => void stop(child))
    await exit
    timer.cancel()
  }

  #onEvent(event: JavaEvent): void {
    this.#shiftMs ??= systemClock.monotonicMs() - event.atMs
    const atMs = Math.max(this.#lastMs, event.atMs + this.#shiftMs)
    this.#lastMs = atMs
    if (event.type === 'ready' || event.type === 'stopped') return this.#waiting.get(event.type)?.()
    const { history, record, deliveries } = this.#request
    history.append({ ...event, atMs })
    if (event.type === 'acknowledged') record.recordAck(atMs)
    if (event.type === 'delivered') deliveries.record(event.queue ?? '', event.queueOffset ?? 0, atMs)
  }

  /** Resolves when the program reports the state. Rejects if it exits or times out. */
  #waitFor(state: 'ready' | 'stopped', withinMs: number): Promise<void> {
    return new Promise((resolve, reject) => {
      const onTimeout = (): void =>
        reject(new Error(`the Java client is not ${state} after ${withinMs} ms\n${this.#stderr}`))
      const timer = systemClock.after(withinMs, onTimeout)
      this.#child?.once('exit', (code) =>
        reject(new Error(`the Java client exited with code ${code}\n${this.#stderr}`)),
      )
      this.#waiting.set(state, () => {
        timer.cancel()
        resolve()
      })
    })
  }
}
