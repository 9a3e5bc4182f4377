/** Publishers, a persistent subscriber and the only member of a shared subscription. All reconnect now and then. */
import { Violation } from '../../testkit/checkers/violation.ts'
import type { Harness } from '../cluster/harness.ts'
import { type Connection, SimulatedGateway } from './gateway.ts'

const PUBLISHERS = ['p0', 'p1', 'p4', 'p5']
const FILTERS = { plain: 't/+', shared: '$share/g/t/+' } as const
const POLL_MS = 100

export class MqttWorkload {
  readonly #harness: Harness
  readonly #gateway: SimulatedGateway
  /** A message is the token of its connection and a counter. */
  readonly #acknowledged: string[] = []
  readonly #received = { plain: new Set<string>(), shared: new Set<string>() }
  /** By connection, the counter of the last message that the plain subscriber has received. */
  readonly #latest = new Map<string, number>()
  #publishers: readonly Promise<void>[] = []
  #isStopped = false

  constructor(harness: Harness) {
    this.#harness = harness
    this.#gateway = new SimulatedGateway(harness)
  }

  get acknowledged(): number {
    return this.#acknowledged.length
  }

  async start(): Promise<void> {
    void this.#gateway.poll()
    await Promise.all([this.#subscribe('plain'), this.#subscribe('shared')])
    this.#publishers = PUBLISHERS.map((clientId) => this.#publish(clientId))
  }

  async finish(): Promise<void> {
    const { cluster, host } = this.#harness
    this.#isStopped = true
    await Promise.all(this.#publishers)
    for (const [name, received] of Object.entries(this.#received)) {
      for (;;) {
        const missing = this.#acknowledged.find((id) => !received.has(id))
        if (missing === undefined) break
        cluster.log(`the ${name} subscriber waits for ${missing}`)
        await host.sleep(5 * POLL_MS)
      }
    }
  }

  async #publish(clientId: string): Promise<void> {
    const { host, cluster } = this.#harness
    while (!this.#isStopped) {
      const connection = await this.#gateway.connect(clientId).catch(() => undefined)
      if (connection === undefined) continue
      for (let count = 0; !this.#isStopped && !connection.hasFailed && host.random.next() > 0.02; count++) {
        const id = `${connection.token} ${count}`
        const retain = host.random.next() < 0.2
        const message = { topic: `t/${clientId}`, payload: Buffer.from(id), qos: 1, retain } as const
        connection.updates.add({ kind: 'publish', packetId: 1, message }, 0, (rejection) => {
          cluster.log(`${id} of ${clientId} is ${rejection ?? 'acknowledged'}`)
          if (rejection === undefined) this.#acknowledged.push(id)
        })
        do await host.sleep(host.random.next() * POLL_MS)
        while (connection.updates.count > 2)
      }
      await connection.close()
    }
  }

  /** Resolves when the subscription exists. */
  async #subscribe(name: keyof typeof FILTERS): Promise<void> {
    const { host } = this.#harness
    const connect = (): Promise<Connection> =>
      host.retryForever(() => this.#gateway.connect(name, (id, isResend) => this.#receive(name, id, isResend)))
    const first = await connect()
    const subscription = { filter: FILTERS[name], qos: 1, noLocal: false, retainAsPublished: false, id: 0 } as const
    await new Promise((resolve) => first.updates.add({ kind: 'subscribe', subscription }, 0, resolve))
    await first.close()
    void (async () => {
      for (; ; await host.sleep(host.random.next() * 1_500)) {
        const connection = await connect()
        while (!connection.hasFailed && host.random.next() > 0.05) await host.sleep(POLL_MS)
        await connection.close()
      }
    })()
  }

  #receive(name: keyof typeof FILTERS, id: string, isResend: boolean): void {
    const { cluster } = this.#harness
    const received = this.#received[name]
    const [token = '', count = ''] = id.split(' ')
    cluster.log(`the ${name} subscriber receives ${id}${isResend ? ' again' : ''}`)
    cluster.guard(() => {
      if (received.has(id) && !isResend) throw new Violation('duplicate', `the ${name} subscriber got ${id} twice`)
      // A shared subscription takes back what its member had not been sent, and assigns it again in any order.
      if (received.has(id) || name === 'shared') return
      if (Number(count) < (this.#latest.get(token) ?? 0)) {
        throw new Violation('order', `${id} arrived after ${token} ${this.#latest.get(token)}`)
      }
      this.#latest.set(token, Number(count))
    })
    received.add(id)
  }
}
