/**
 * The connections of one run. They read only the start of each frame, so that nearly all measured time is the servers'.
 */
import { connect, type Socket } from 'node:net'
import type { Random } from '../../src/lib/prng.ts'
import type { Gene } from './genes.ts'
import type { Generator } from './grammars.ts'
import type { Meter } from './meter.ts'
import type { Target } from './target.ts'

/** The outcome of a request that succeeded. */
export const OK = 'ok'
/** Begins an outcome that no well-formed request may have, whatever is stored. */
export const FAILED = 'failed:'
export const CLOSED = `${FAILED} the connection was closed`

export interface Exchange {
  readonly bytes: number
  /** Resolves with `OK`, or with the protocol's error code. */
  send(): Promise<string>
}

export interface Action {
  readonly name: string
  /**
   * `store` writes messages, `read` is an honest consumer, and `maintain` is the work of an administrator or of the
   * broker. `parse` needs no server, and is the only step of its input.
   */
  readonly role: 'store' | 'read' | 'maintain' | 'parse' | 'other'
  /** How often it is chosen among the actions of its role. */
  readonly weight: number
  /** The size of the largest request, before compression. */
  readonly bytesMax: number
  generate(generator: Generator): Gene
  /** Encodes the value of a gene. Throws if the protocol cannot express it. */
  prepare(value: unknown, client: Client): Exchange
}

/** `Value` is what `generate` expands to. */
// oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- it types the parameter of `prepare`
export function action<Value>(
  name: string,
  traits: Partial<Pick<Action, 'role' | 'weight' | 'bytesMax'>>,
  generate: Action['generate'],
  prepare: (value: Value, client: Client) => Exchange,
): Action {
  return {
    name,
    role: 'other',
    weight: 1,
    bytesMax: 4_150_000,
    ...traits,
    generate,
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- a mutation that breaks the type makes `prepare` throw
    prepare: (value, client) => prepare(value as Value, client),
  }
}

export function pickWeighted<T>(random: Random, items: readonly T[], weightOf: (item: T) => number): T | undefined {
  let left = random.next() * items.reduce((sum, item) => sum + weightOf(item), 0)
  return items.find((item) => {
    left -= weightOf(item)
    return left < 0
  })
}

export interface Closable {
  readonly isClosed: boolean
  close(): void
}

export class Client {
  readonly target: Target
  readonly meter: Meter
  /** The values of the placeholders. */
  readonly names: Map<string, string>
  readonly #connections = new Map<unknown, Closable>()

  constructor(target: Target, meter: Meter, names: Map<string, string>) {
    this.target = target
    this.meter = meter
    this.names = names
  }

  get topic(): string {
    return this.names.get('topic') ?? ''
  }

  /** The open connection of this class. */
  connection<T extends Closable>(Kind: new (client: Client) => T): T {
    const known = this.#connections.get(Kind)
    if (known instanceof Kind && !known.isClosed) return known
    const opened = new Kind(this)
    this.#connections.set(Kind, opened)
    return opened
  }

  close(): void {
    for (const connection of this.#connections.values()) connection.close()
  }
}

const HEAD_BYTES = 65_536
const LENGTH_BYTES = 8

/** A connection of a protocol whose frames begin with their length. */
export abstract class Wire implements Closable {
  readonly #socket: Socket
  readonly #waiting = new Map<string, PromiseWithResolvers<string>>()
  #unread: Buffer = Buffer.alloc(0)
  #skippedBytes = 0

  constructor(address: string) {
    const [host, port] = address.split(':')
    this.#socket = connect({ host, port: Number(port), noDelay: true })
    this.#socket.on('error', () => {}).on('data', (chunk: Buffer) => this.#read(chunk))
    this.#socket.on('close', () => this.settleAll(CLOSED))
  }

  get isClosed(): boolean {
    return this.#socket.destroyed
  }

  close(): void {
    this.#socket.destroy()
  }

  write(...parts: readonly Buffer[]): void {
    for (const part of parts) this.#socket.write(part)
  }

  /** Resolves with the outcome that `settle` is called with for `key`. */
  expect(key: string): Promise<string> {
    if (this.isClosed) return Promise.resolve(CLOSED)
    const waiter = this.#waiting.get(key) ?? Promise.withResolvers<string>()
    this.#waiting.set(key, waiter)
    return waiter.promise
  }

  protected settle(key: string, outcome: string): void {
    this.#waiting.get(key)?.resolve(outcome)
    this.#waiting.delete(key)
  }

  protected settleAll(outcome: string): void {
    for (const key of this.#waiting.keys()) this.settle(key, outcome)
  }

  /** The length of the frame that begins with `start`, which is padded with zeros. */
  protected abstract frameLength(start: Buffer): number
  protected abstract onFrame(head: Buffer): void

  #read(chunk: Buffer): void {
    let bytes = this.#unread.length === 0 ? chunk : Buffer.concat([this.#unread, chunk])
    for (;;) {
      const skipped = Math.min(this.#skippedBytes, bytes.length)
      this.#skippedBytes -= skipped
      bytes = bytes.subarray(skipped)
      const length = Math.max(
        2,
        this.frameLength(bytes.length < LENGTH_BYTES ? Buffer.concat([bytes], LENGTH_BYTES) : bytes),
      )
      if (bytes.length < Math.min(length, HEAD_BYTES)) break
      this.onFrame(bytes.subarray(0, length))
      this.#skippedBytes = length
    }
    this.#unread = bytes
  }
}
