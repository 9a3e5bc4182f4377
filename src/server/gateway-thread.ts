/** What the gateways on an I/O thread get from the main thread (`thread-gateways.ts`), and report to it. */
import { ClusterSecret } from '../domain/cluster-secret.ts'
import { Liveness } from '../lib/liveness.ts'
import type { Listeners } from '../net/listeners.ts'
import type { Metric } from '../net/metrics/exposition.ts'
import type { MainThread } from '../net/threads/main-thread.ts'
import { ThreadPorts } from '../net/threads/shared-ports.ts'
import { Siblings } from '../net/threads/siblings.ts'
import { GatewayNotices as Notices, REPORT_MS } from './gateway-notices.ts'

export interface GatewayThreadSetup {
  /** From `connectSiblings`. */
  readonly homes: Uint32Array
  readonly clusterSecret: string | undefined
  readonly openFilesMax: number | undefined
}

export interface ServedGateways {
  readonly listeners: Listeners
  readonly notReadyReason?: string | undefined
  metrics(): readonly Metric[]
  /** Closes the ports, and gives their requests in flight `graceMs`. */
  drain(graceMs: number): Promise<void>
}

/** A thread that kept answering the pings of its clients would tie them to a server that hangs. */
const MAIN_SILENCE_MAX_MS = 5_000

export class GatewayThread {
  readonly main: MainThread<GatewayThreadSetup>
  readonly ports: ThreadPorts
  readonly siblings: Siblings
  readonly clusterSecret: ClusterSecret | undefined
  /** Empty until the certificate for connecting to them has arrived. */
  namesrvs: readonly string[] = []
  administrators: ReadonlySet<string> = new Set()

  constructor(main: MainThread<GatewayThreadSetup>) {
    const { homes, clusterSecret } = main.setup
    this.main = main
    this.ports = new ThreadPorts(main)
    this.siblings = new Siblings(main, homes)
    this.clusterSecret = clusterSecret === undefined ? undefined : new ClusterSecret(clusterSecret, 'the main thread')
    main.channel.on(Notices.state, ([{ namesrvs, administrators }]) => {
      this.namesrvs = namesrvs
      this.administrators = new Set(administrators)
    })
  }

  /** Call it before `MainThread.serve`. */
  serve(served: ServedGateways): void {
    const { channel, clock } = this.main
    let received = 0
    let reported = ''
    const liveness: Liveness<typeof channel> = new Liveness({
      clock,
      periodMs: REPORT_MS,
      peers() {
        if (channel.received !== received) liveness.heardFrom(channel)
        received = channel.received
        return [channel]
      },
      timeoutMs: () => MAIN_SILENCE_MAX_MS,
      checked(silent) {
        served.listeners.setShedding(silent.length > 0)
        const { notReadyReason } = served
        const metrics = JSON.stringify(served.metrics())
        if (metrics + notReadyReason !== reported) channel.send(Notices.report, [metrics, notReadyReason])
        reported = metrics + notReadyReason
      },
    })
    liveness.start()
    channel.on(Notices.drain, ([graceMs]) => void served.drain(graceMs).then(() => channel.send(Notices.drained, [])))
  }
}
