/**
 * Toxiproxy proxies for each directed peer link and for each node's client port. Nodes are pointed at them with
 * `raftPeerAddresses` and `raftAdvertisedPort`.
 */
import toxiproxyClient from 'toxiproxy-node-client'
import { HOST, type NodePlan } from '../src/local-cluster/cluster-plan.ts'
import { present } from '../src/lib/assert.ts'
import { freePort, startToxiproxy, type ToxiproxyServer } from './toxiproxy-server.ts'

export interface Toxic {
  readonly type: 'latency' | 'bandwidth' | 'timeout' | 'slicer' | 'limit_data' | 'reset_peer' | 'slow_close'
  readonly attributes: Readonly<Record<string, number>>
  /** Defaults to both directions. */
  readonly stream?: 'upstream' | 'downstream'
}

const MAX_NODES = 5

export class Proxies {
  readonly #server: ToxiproxyServer
  readonly #client: InstanceType<typeof toxiproxyClient.Toxiproxy>
  readonly #ports: ReadonlyMap<string, number>

  private constructor(server: ToxiproxyServer, ports: ReadonlyMap<string, number>) {
    this.#server = server
    this.#client = new toxiproxyClient.Toxiproxy(server.url)
    this.#ports = ports
  }

  static async start(): Promise<Proxies> {
    const ids = Array.from({ length: MAX_NODES }, (_, at) => `n${at}`)
    const names = ids.flatMap((from) => [
      clientName(from),
      ...ids.filter((to) => to !== from).map((to) => peerName(from, to)),
    ])
    const ports = new Map<string, number>()
    for (const name of names) {
      let port = await freePort()
      while ([...ports.values()].includes(port)) port = await freePort()
      ports.set(name, port)
    }
    return new Proxies(await startToxiproxy(), ports)
  }

  /** The settings that route node `id` through the proxies. */
  propertiesOf(id: string, plans: readonly NodePlan[]): readonly (readonly [key: string, value: string])[] {
    const others = plans.filter((plan) => plan.id !== id)
    return [
      ['raftPeerAddresses', others.map((plan) => `${plan.id}=${HOST}:${this.#port(peerName(id, plan.id))}`).join(';')],
      ['raftAdvertisedPort', String(this.#port(clientName(id)))],
    ]
  }

  /** Creates all proxies for these nodes. */
  async open(plans: readonly NodePlan[]): Promise<void> {
    for (const plan of plans) {
      await this.#make(clientName(plan.id), plan.ports.client)
      for (const from of plans) if (from.id !== plan.id) await this.#make(peerName(from.id, plan.id), plan.ports.peer)
    }
  }

  /** Disables the link between two nodes in both directions. */
  disconnect(one: string, other: string): Promise<void> {
    return this.#setLink(one, other, false)
  }

  /** Re-enables a link that was disabled by `disconnect`. */
  reconnect(one: string, other: string): Promise<void> {
    return this.#setLink(one, other, true)
  }

  /** Makes the node unreachable for clients. */
  disconnectClients(id: string): Promise<void> {
    return this.#enable(clientName(id), false)
  }

  /** Adds a toxic to the connections from `from` to `to`. `from` may be `clients`. */
  async addToxic(from: string, to: string, toxic: Toxic): Promise<void> {
    const proxy = await this.#client.get(from === 'clients' ? clientName(to) : peerName(from, to))
    const streams = toxic.stream === undefined ? (['upstream', 'downstream'] as const) : [toxic.stream]
    for (const stream of streams) {
      const name = `${toxic.type}_${stream}`
      await proxy.addToxic({ name, type: toxic.type, stream, toxicity: 1, attributes: toxic.attributes })
    }
  }

  /** Removes all toxics and enables all proxies. */
  heal(): Promise<void> {
    return this.#client.reset()
  }

  stop(): Promise<void> {
    return this.#server.stop()
  }

  /** Each node dials the other, so a link consists of two proxies. */
  async #setLink(one: string, other: string, enabled: boolean): Promise<void> {
    await this.#enable(peerName(one, other), enabled)
    await this.#enable(peerName(other, one), enabled)
  }

  async #enable(name: string, enabled: boolean): Promise<void> {
    const proxy = await this.#client.get(name)
    await proxy.update({ enabled, listen: proxy.listen, upstream: proxy.upstream })
  }

  async #make(name: string, port: number): Promise<void> {
    const addresses = { listen: `${HOST}:${this.#port(name)}`, upstream: `${HOST}:${port}` }
    await this.#client.createProxy({ name, ...addresses, enabled: true })
  }

  #port(name: string): number {
    return present(this.#ports.get(name), `a proxy ${name}`)
  }
}

const peerName = (from: string, to: string): string => `${from}-to-${to}`
const clientName = (id: string): string => `clients-to-${id}`
