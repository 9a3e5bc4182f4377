import type { ChildProcess } from 'node:child_process'
import { linesOf, startJava, stop } from '../../../testkit/java/jvm.ts'
import { driverClassPath, type Release } from '../../../testkit/java/maven.ts'
import { parseJson, shaped } from '../../../testkit/json.ts'

export interface Failure {
  readonly class: string
  readonly code: number
  readonly message: string
  /** The broker's remark, if there was a response. */
  readonly remark?: string
}

export interface Sent {
  readonly status: string
  readonly msgId: string
  readonly offsetMsgId: string
  readonly broker: string
  readonly queueId: number
  readonly queueOffset: number
  /** Set by 5.x clients for timer messages. */
  readonly recallHandle: string | null
  /** The local transaction state that the listener returned. */
  readonly state?: string
  readonly error?: Failure
}

export interface Received {
  readonly ev: 'message'
  readonly t: number
  readonly consumer: string
  readonly topic: string
  readonly tags: string | null
  readonly keys: string | null
  readonly queueId: number
  readonly queueOffset: number
  readonly reconsumeTimes: number
  readonly msgId: string
  readonly flag: number
  readonly bornTimestamp: number
  readonly storeTimestamp: number
  readonly bodyBytes: number
  readonly bodyHash: number
  readonly body: string | null
  readonly properties: Readonly<Record<string, string>>
}

export interface LoadEvent {
  readonly ev: 'ack' | 'nack'
  readonly t: number
  readonly body: string
  readonly error?: Failure
}

type Event = Received | LoadEvent

/** A client-side or broker error. `code` is the response code, or -1 if there was no response. */
export class ClientError extends Error {
  readonly failure: Failure
  constructor(failure: Failure) {
    super(`${failure.class} (code ${failure.code}): ${failure.message}`)
    this.failure = failure
  }
}

export interface DriverOptions {
  readonly release: Release
  readonly namesrv: string
  readonly serializer?: 'JSON' | 'ROCKETMQ'
  readonly clientIp?: string
  /** Additional JVM system properties. */
  readonly properties?: Readonly<Record<string, string>>
}

interface Waiting {
  readonly resolve: (value: unknown) => void
  readonly reject: (error: Error) => void
}

/** Controls one JVM that runs a stock client (java/Driver.java). */
export class Driver {
  readonly events: Event[] = []
  readonly #child: ChildProcess
  readonly #fixed: Readonly<Record<string, string>>
  readonly #waiting = new Map<number, Waiting>()
  #next = 1
  #stderr = ''
  #exitError: Error | undefined

  private constructor(child: ChildProcess, fixed: Readonly<Record<string, string>>) {
    this.#child = child
    this.#fixed = fixed
  }

  static async start(options: DriverOptions): Promise<Driver> {
    const child = startJava({
      classPath: await driverClassPath(options.release),
      main: 'Driver',
      properties: {
        'rocketmq.serialize.type': options.serializer ?? 'JSON',
        'rocketmq.client.logUseSlf4j': 'false',
        'com.rocketmq.remoting.client.connect.timeout': '20000',
        ...options.properties,
      },
    })
    const fixed = {
      namesrv: options.namesrv,
      ...(options.clientIp === undefined ? {} : { clientIp: options.clientIp }),
    }
    const driver = new Driver(child, fixed)
    await driver.#ready()
    return driver
  }

  async #ready(): Promise<void> {
    const child = this.#child
    child.stderr?.on('data', (chunk: Buffer) => {
      this.#stderr = (this.#stderr + chunk.toString()).slice(-8_192)
    })
    child.stdin?.on('error', () => {})
    await new Promise<void>((resolve, reject) => {
      linesOf(child, (line) => {
        if (!line.startsWith('{')) return
        // The driver prints JSON lines with the shapes declared above.
        const output = parseJson<{ ev?: string; re?: number; value?: unknown; error?: Failure }>(line)
        if (output.re !== undefined) this.#settle(output.re, output)
        else if (output.ev === 'ready') resolve()
        else this.events.push(shaped<Event>(output))
      })
      child.once('exit', (code) => {
        this.#exitError = new Error(`the Java client exited with code ${code}\n${this.#stderr}`)
        for (const waiting of this.#waiting.values()) waiting.reject(this.#exitError)
        reject(this.#exitError)
      })
    })
  }

  #settle(seq: number, output: { value?: unknown; error?: Failure }): void {
    const waiting = this.#waiting.get(seq)
    this.#waiting.delete(seq)
    if (output.error === undefined) waiting?.resolve(output.value)
    else waiting?.reject(new ClientError(output.error))
  }

  /** Calls one operation of Driver.java. `T` is the result shape that the operation documents. */
  async call<T>(op: string, values: Readonly<Record<string, string | number>> = {}): Promise<T> {
    if (this.#exitError !== undefined) throw this.#exitError
    const seq = this.#next++
    const fields = Object.entries({ ...this.#fixed, ...values }).map(
      ([key, value]) => `${key}=${encodeURIComponent(value)}`,
    )
    const response = new Promise<unknown>((resolve, reject) => this.#waiting.set(seq, { resolve, reject }))
    this.#child.stdin?.write(`${[seq, op, ...fields].join('\t')}\n`)
    return shaped<T>(await response)
  }

  async send(id: string, values: Readonly<Record<string, string | number>>): Promise<Sent[]> {
    return this.call<Sent[]>('send', { id, ...values })
  }

  received(consumer: string): Received[] {
    return this.events.filter((event): event is Received => event.ev === 'message' && event.consumer === consumer)
  }

  get output(): string {
    return this.#stderr
  }

  /** Kills the JVM without letting its clients unregister. */
  kill(): void {
    this.#child.kill('SIGKILL')
  }

  signal(signal: 'SIGSTOP' | 'SIGCONT'): void {
    this.#child.kill(signal)
  }

  async close(): Promise<void> {
    await stop(this.#child)
  }
}
