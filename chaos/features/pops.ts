/**
 * Pops messages from random nodes and acknowledges them early, late or never, sometimes after extending the invisible
 * time. Checks that a popped message stays invisible, that a confirmed acknowledgement is final, and that all other
 * messages are redelivered.
 */
import { Admin, AdminConnection, Producer } from '../../src/client/index.ts'
import type { Popped } from '../../src/client/pop/pop-requests.ts'
import { present } from '../../src/lib/assert.ts'
import { sleep, systemClock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import { retryUntilSuccess } from '../../src/tools/load/retry-until.ts'
import { PopClient, processPopped } from '../../testkit/pop-client.ts'
import { PopChecker } from '../../testkit/checkers/pop.ts'
import type { Feature, FeatureDeps } from './feature.ts'
import { Sends } from './sends.ts'

const GROUP = 'workers'
const LANES = 2
const WORKERS = 2
const INVISIBLE_MS = 1_500
const RETRY_MS = 50

export class Pops implements Feature {
  readonly topic = 'tasks'
  readonly sends: Sends
  readonly #deps: FeatureDeps
  readonly #producer: Producer
  readonly #connection: AdminConnection
  readonly #client: PopClient
  readonly #checker = new PopChecker()
  readonly #working: Promise<void>[] = []
  /** Node addresses from the last route lookup. */
  #addresses: readonly string[] = []
  #isClosed = false

  constructor(deps: FeatureDeps) {
    const { namesrv, brokerName } = deps
    this.#deps = deps
    this.#producer = new Producer({ namesrv, group: 'clerks', log: silentLog })
    this.#connection = new AdminConnection({ namesrv, log: silentLog })
    this.#client = new PopClient({
      invoke: this.#connection.invoke,
      address: () => this.#anyAddress(),
      nowMs: () => systemClock.nowMs(),
      brokerName,
      group: GROUP,
      topic: this.topic,
      isOrdered: false,
      invisibleMs: INVISIBLE_MS,
    })
    this.sends = new Sends({
      ...deps,
      idPrefix: 'p',
      lanes: LANES,
      send: (id) => this.#producer.send({ topic: this.topic, body: id }),
    })
  }

  async start(): Promise<void> {
    await retryUntilSuccess(systemClock, () => new Admin(this.#connection).createGroup(GROUP))
    await retryUntilSuccess(systemClock, () => this.#refreshRoute())
    await this.#producer.start()
    for (let worker = 0; worker < WORKERS; worker++) this.#working.push(this.#work())
  }

  check(): void {
    this.#checker.check((id) => this.sends.all.has(id))
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await Promise.all([this.#producer.close(), ...this.#working])
    this.#connection.close()
  }

  async #work(): Promise<void> {
    const handling = new Set<Promise<void>>()
    while (!this.#isClosed) {
      // Keep the previous addresses if the lookup fails.
      await this.#refreshRoute().catch(() => undefined)
      const requestedMs = systemClock.nowMs()
      const popped = await this.#client.pop()
      for (const one of popped ?? []) {
        const handled = this.#handle(one, requestedMs).finally(() => handling.delete(handled))
        handling.add(handled)
      }
      if (popped === undefined) await sleep(systemClock, RETRY_MS)
    }
    await Promise.all(handling)
  }

  async #handle(popped: Popped, requestedMs: number): Promise<void> {
    const { random, note } = this.#deps
    const id = popped.message.body.toString()
    const hold = { fromMs: popped.popTimeMs, untilMs: popped.popTimeMs + INVISIBLE_MS }
    this.#checker.popped(id, requestedMs, hold)
    note(`${id} was popped from ${popped.message.storedTopic}, invisible until ${hold.untilMs}`)
    const worker = {
      client: this.#client,
      checker: this.#checker,
      random,
      nowMs: () => systemClock.nowMs(),
      sleep: (ms: number) => sleep(systemClock, ms),
      isDraining: () => this.sends.isStopped,
    }
    if (await processPopped(worker, id, popped, hold)) note(`the pop of ${id} was acknowledged`)
    if (this.#checker.mayBeAcknowledged(id)) this.sends.markFinished(id)
  }

  async #refreshRoute(): Promise<void> {
    const { addresses } = await this.#connection.brokerOf(this.#deps.brokerName)
    if (addresses.size > 0) this.#addresses = [...addresses.values()]
  }

  #anyAddress(): string {
    return present(this.#addresses[this.#deps.random.integer(0, this.#addresses.length - 1)], 'a node address')
  }
}
