/**
 * Messages taken by POP, at whichever node: acknowledged soon, late or never, or kept for longer first. Verifies: what is
 * popped is in nobody's sight until its invisible time is over; what was acknowledged within it never comes again, once that
 * was answered; what was not comes again until it is.
 */
import { Admin, AdminConnection, Producer } from '../../src/client/index.ts'
import type { Popped } from '../../src/client/pop/pop-requests.ts'
import { present } from '../../src/lib/assert.ts'
import { sleep, systemClock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import { untilAnswered } from '../../src/tools/load/retry-until.ts'
import { PopClient } from '../../src/tools/load/pop-client.ts'
import { type Hold, PopLedger } from '../../src/tools/load/pop-ledger.ts'
import type { Feature, FeatureDeps } from './feature.ts'
import { Sends } from './sends.ts'

const GROUP = 'workers'
const LANES = 2
const WORKERS = 2
const INVISIBLE_MS = 1_500
const AGAIN_MS = 50

const holdFrom = (fromMs: number): Hold => ({ fromMs, untilMs: fromMs + INVISIBLE_MS })

export class Pops implements Feature {
  readonly topic = 'tasks'
  readonly sends: Sends
  readonly #deps: FeatureDeps
  readonly #producer: Producer
  readonly #connection: AdminConnection
  readonly #client: PopClient
  readonly #ledger = new PopLedger()
  readonly #working: Promise<void>[] = []
  /** As the name server told it last. */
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
      letter: 'p',
      lanes: LANES,
      send: (id) => this.#producer.send({ topic: this.topic, body: id }),
    })
  }

  async start(): Promise<void> {
    await untilAnswered(systemClock, () => new Admin(this.#connection).createGroup(GROUP))
    await untilAnswered(systemClock, () => this.#look())
    await this.#producer.start()
    for (let worker = 0; worker < WORKERS; worker++) this.#working.push(this.#work())
  }

  fault(): string | undefined {
    return this.#ledger.broken((id) => this.sends.all.get(id)?.mayBeDuplicate === false)
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await Promise.all([this.#producer.close(), ...this.#working])
    this.#connection.close()
  }

  async #work(): Promise<void> {
    const handling = new Set<Promise<void>>()
    while (!this.#isClosed) {
      // While nobody says where they are, they are where they were.
      await this.#look().catch(() => undefined)
      const askedMs = systemClock.nowMs()
      const popped = await this.#client.pop()
      for (const one of popped ?? []) {
        const handled = this.#handle(one, askedMs).finally(() => handling.delete(handled))
        handling.add(handled)
      }
      if (popped === undefined) await sleep(systemClock, AGAIN_MS)
    }
    await Promise.all(handling)
  }

  /** Acknowledges soon, late, or never; or keeps it for longer first. */
  async #handle(popped: Popped, askedMs: number): Promise<void> {
    const { random, tell } = this.#deps
    const id = popped.message.body.toString()
    let current = popped
    let hold = holdFrom(popped.popTimeMs)
    this.#ledger.popped(id, askedMs, hold)
    tell(`${id} is popped from ${popped.message.storedTopic}, held until ${hold.untilMs}`)
    const { isOver } = this.sends
    if (!isOver && random.next() < 0.2) return
    if (random.next() < 0.2) {
      await sleep(systemClock, random.next() * 500)
      const longer = holdFrom(systemClock.nowMs())
      const moved = await this.#client.extend(popped)
      if (moved === undefined) return
      current = moved
      hold = this.#ledger.extended(id, hold, longer, systemClock.nowMs())
    }
    const isLate = !isOver && random.next() < 0.1
    await sleep(systemClock, random.next() * (isLate ? 2 * INVISIBLE_MS : 300))
    this.#ledger.acknowledging(id)
    this.sends.ended(id)
    if (!(await this.#client.acknowledge(current))) return tell(`whether ${id} is done is not answered`)
    this.#ledger.acknowledged(id, hold, systemClock.nowMs())
    tell(`${id} is done, which is answered`)
  }

  async #look(): Promise<void> {
    const { addresses } = await this.#connection.brokerOf(this.#deps.brokerName)
    if (addresses.size > 0) this.#addresses = [...addresses.values()]
  }

  #anyAddress(): string {
    return present(this.#addresses[this.#deps.random.integer(0, this.#addresses.length - 1)], 'a group has nodes')
  }
}
