/** The two clusters of a mirror-scope run, and the operator who moves the applications between them. */
import { mirrorContracts, type MirrorPhase, type MirrorState } from '../../src/domain/contracts/mirrors.ts'
import { call } from '../cluster/row-kinds.ts'
import type { ClientOptions } from '../../src/client/core/options.ts'
import { assert, present } from '../../src/lib/assert.ts'
import type { Sockets } from '../../src/net/sockets.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import { senderTo } from '../cluster/row-kinds.ts'
import type { ClientHost } from '../node/client-host.ts'
import type { Cluster } from '../node/cluster.ts'
import { pick } from '../node/faults.ts'
import { addressOf, BROKER, CLIENT_HOST } from '../node/machine.ts'
import { NameServer, NAMESRV_HOSTS, namesrvAddr } from '../node/name-server.ts'

export const STANDBY = 'standby'
const STANDBY_NAMESRV = '10.0.1.9'
const POLL_MS = 100

interface PromotionOptions {
  /** Repairs a divergence, which is otherwise a violation. */
  readonly resyncs?: boolean
  /** Called when a phase of the promotion begins. */
  readonly during?: (phase: MirrorPhase) => void
}

export class Sites {
  /** The group that the applications use. */
  active = BROKER
  promotedMs = -Infinity
  readonly standbyNamesrv: NameServer
  #failingBackSinceMs = Infinity
  readonly #cluster: Cluster
  readonly #host: ClientHost

  constructor(cluster: Cluster, host: ClientHost, nodes: number) {
    this.#cluster = cluster
    this.#host = host
    this.standbyNamesrv = new NameServer(STANDBY_NAMESRV, {
      network: cluster.network,
      endpoint: (one) => cluster.endpoint(one),
    })
    for (const machine of cluster.addGroup(STANDBY, nodes)) {
      machine.properties = { brokerName: BROKER, namesrvAddr: namesrvsOf(STANDBY).join(';') }
    }
  }

  get passive(): string {
    return this.active === BROKER ? STANDBY : BROKER
  }

  /** See `Exemptions.wasFailingBack`. */
  wasFailingBack(atMs: number): boolean {
    return atMs >= this.#failingBackSinceMs && (this.active === STANDBY || atMs <= this.promotedMs)
  }

  /** Makes the name servers of a client resolve to the active site, as a change in DNS would. */
  following<Options extends ClientOptions>(options: Options): Options {
    const sockets = present(options.sockets, 'simulated sockets')
    const connect: Sockets['connect'] = (address, connected) => {
      const isRedirected = this.active === STANDBY && NAMESRV_HOSTS.some((host) => host === address.host)
      return sockets.connect(isRedirected ? { ...address, host: STANDBY_NAMESRV } : address, connected)
    }
    return { ...options, sockets: { ...sockets, connect } }
  }

  /** Makes the passive site a mirror of the active one. */
  async createMirror(name: string, topics: readonly string[] = ['*']): Promise<void> {
    const source = { namesrvs: namesrvsOf(this.active) }
    if (this.active === STANDBY) this.#failingBackSinceMs = this.#cluster.wallClocks.nowMs
    await this.#call('setMirror', {
      name,
      source,
      sourceBroker: BROKER,
      otherBrokers: [],
      topics,
      adopts: false,
    })
  }

  async stateOf(name: string): Promise<MirrorState> {
    const listed = await this.#call('listMirrors', {})
    assert(mirrorContracts.listMirrors.result(listed), 'malformed list of mirrors')
    const { mirrors } = listed
    return present(
      mirrors.find((one) => one.name === name),
      'the mirror',
    )
  }

  /** Asks again after a refusal or a cancellation. Once the mirror is promoted, the applications move. */
  async promote(name: string, { resyncs = false, during }: PromotionOptions): Promise<void> {
    for (let last = ''; ; await this.#host.sleep(POLL_MS * this.#host.random.next())) {
      const { phase, promotion, progress } = await this.stateOf(name)
      const diverged = progress.problems.find(({ kind }) => kind !== 'unreachable' && kind !== 'failing')
      if (diverged !== undefined && !resyncs) {
        throw new Violation('mirror', `a healthy source is reported: ${diverged.message}`)
      }
      if (phase !== last) this.#cluster.log(`${name} is ${phase}: ${JSON.stringify(promotion)}`)
      if (phase === 'promoted') break
      if (phase === 'copying') {
        if (diverged !== undefined) await this.#send('resyncMirror', { name }).catch(() => undefined)
        // A refusal may be due to a divergence, which only the next turn repairs.
        const request = { name, force: false }
        await (resyncs
          ? this.#send('promoteMirror', request).catch(() => undefined)
          : this.#call('promoteMirror', request))
      } else if (phase !== last) during?.(phase)
      last = phase
    }
    this.#cluster.counts.add('promotion')
    this.active = this.passive
    this.promotedMs = this.#cluster.wallClocks.nowMs
    for (const host of [...NAMESRV_HOSTS, STANDBY_NAMESRV]) this.#cluster.network.reset(CLIENT_HOST, host)
  }

  /** Lets the audit read the passive site. */
  async unfence(): Promise<void> {
    for (const name of ['out', 'back']) await this.#call('unfenceTopics', { name })
  }

  cancel(name: string): void {
    this.#cluster.counts.add('cancelled promotion')
    this.#send('cancelMirrorPromotion', { name }).catch(() => undefined)
  }

  #call(operation: string, request: object): Promise<unknown> {
    return this.#host.retryForever(() => this.#send(operation, request))
  }

  #send(operation: string, request: object): Promise<unknown> {
    const machine = pick(this.#cluster.machinesOf(this.passive), this.#host.random)
    return call(senderTo(this.#host.invoke, addressOf(machine)), operation, request)
  }
}

const namesrvsOf = (site: string): string[] => (site === BROKER ? namesrvAddr.split(';') : [`${STANDBY_NAMESRV}:9876`])
