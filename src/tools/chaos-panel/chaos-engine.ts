/** The engine behind the console's chaos panel: injects faults into the nodes of `raftmq up` and measures the effect. */
import { planErrors } from '../../local-cluster/cluster-plan.ts'
import type { LocalCluster } from '../../local-cluster/local-cluster.ts'
import type { SupervisedNode } from '../../local-cluster/supervisor.ts'
import type { ChaosController, ChaosEvent, ChaosFault, ChaosLoad, ChaosState } from '../../http-api/api/chaos.ts'
import type { Clock, Timer } from '../../lib/clock.ts'
import type { Watch } from '../load/load-monitor.ts'
import type { ClusterAccess } from '../load/topic-follower.ts'
import { VerifiedLoad } from './verified-load.ts'

export interface ChaosEngineDeps {
  readonly clock: Clock
  readonly cluster: Pick<LocalCluster, 'nodes' | 'faults'>
  readonly access: ClusterAccess
}

/** A fault that is in effect, or whose aftermath is still being measured. */
interface Experiment {
  readonly event: ChaosEvent
  readonly node: SupervisedNode
  readonly startMs: number
  readonly healTimer: Timer
  /** Undefined if no load was running. */
  readonly flow: Watch | undefined
  healedMs: number | undefined
}

const MAX_EVENTS = 100
const OBSERVE_INTERVAL_MS = 10
/** A returning node can cause a second gap, so the measurement continues for this long after a fault ends. */
const AFTERMATH_MS = 2_000

const IDLE: Omit<ChaosState, 'events'> = {
  phase: 'idle',
  load: null,
  topic: null,
  startedAtMs: null,
  counts: { sent: 0, acknowledged: 0, failed: 0, verified: 0, lost: 0, duplicated: 0 },
  verdict: null,
  series: [],
  error: null,
}

const conflict = (message: string): Error => planErrors.create('CLUSTER_INVALID', message)

export class ChaosEngine implements ChaosController {
  readonly #deps: ChaosEngineDeps
  readonly #experiments = new Set<Experiment>()
  #events: ChaosEvent[] = []
  #load: VerifiedLoad | undefined
  #starting: Promise<void> | undefined
  #observer: Timer | undefined

  constructor(deps: ChaosEngineDeps) {
    this.#deps = deps
  }

  state(): ChaosState {
    return { ...(this.#load?.state ?? IDLE), events: this.#events.map((event) => ({ ...event })) }
  }

  async start(load: ChaosLoad): Promise<void> {
    if (this.#starting !== undefined || (this.#load !== undefined && this.#load.phase !== 'done')) {
      throw conflict('a load is already running or being verified; stop it and wait for the result')
    }
    this.#starting = this.#start(load).finally(() => (this.#starting = undefined))
    await this.#starting
  }

  async #start(load: ChaosLoad): Promise<void> {
    const { clock, access } = this.#deps
    this.#load = await VerifiedLoad.start({ clock, access, load })
    this.#events = this.#events.filter(({ healedAtMs }) => healedAtMs === null)
  }

  async stop(): Promise<void> {
    await this.heal()
    await this.#starting?.catch(() => undefined)
    void this.#load?.finish()
  }

  inject(request: ChaosFault): Promise<void> {
    return new Promise((resolve) => resolve(this.#inject(request)))
  }

  #inject(request: ChaosFault): void {
    const { clock, cluster } = this.#deps
    const { fault, durationMs } = request
    const node = this.#target(request)
    const { broker, id } = node.plan
    const mode = (this.#leader(broker) ?? node).status?.mode ?? null
    cluster.faults.inject(node.plan, fault)
    const unknown = { healedAtMs: null, newLeader: null, electionMs: null, gapMs: null, deliveryGapMs: null }
    const startMs = clock.monotonicMs()
    const experiment: Experiment = {
      event: { atMs: clock.nowMs(), fault, broker, node: id, mode, ...unknown },
      node,
      startMs,
      healTimer: clock.after(durationMs, () => this.#restore(experiment)),
      flow: this.#load?.phase === 'running' ? this.#load.monitor.watch(broker) : undefined,
      healedMs: undefined,
    }
    this.#experiments.add(experiment)
    this.#events = [...this.#events, experiment.event].slice(-MAX_EVENTS)
    this.#observer ??= clock.every(OBSERVE_INTERVAL_MS, () => this.#observe())
  }

  heal(): Promise<void> {
    for (const experiment of this.#experiments) this.#restore(experiment)
    return Promise.resolve()
  }

  /**
   * Ends the load without verifying it or waiting for its sends, which a fault may be blocking. The supervisor ends the
   * faults when it stops.
   */
  close(): void {
    for (const { healTimer } of this.#experiments) healTimer.cancel()
    this.#observer?.cancel()
    void Promise.allSettled([this.#starting]).then(() => this.#load?.close())
  }

  #target({ broker = this.#deps.cluster.nodes[0]?.plan.broker, node: id, fault }: ChaosFault): SupervisedNode {
    const group = this.#deps.cluster.nodes.filter(({ plan }) => plan.broker === broker)
    if (broker === undefined || group.length === 0) throw conflict(`this cluster has no broker group ${broker}`)
    if (fault === 'isolate' && group.length === 1) throw conflict(`${broker} has a single node, so it has no peers`)
    const node = id === undefined ? this.#leader(broker) : group.find(({ plan }) => plan.id === id)
    if (node === undefined) throw conflict(`${broker} has no ${id === undefined ? 'leader now' : `node ${id}`}`)
    return node
  }

  #hasFault({ plan }: SupervisedNode): boolean {
    return [...this.#experiments].some(({ node, healedMs }) => node.plan === plan && healedMs === undefined)
  }

  /** A paused or isolated node can still claim to lead, and so can one that has just been restored. */
  #leader(broker: string): SupervisedNode | undefined {
    return this.#deps.cluster.nodes
      .filter(({ plan, status }) => plan.broker === broker && status?.role === 'leader')
      .filter((node) => !this.#hasFault(node))
      .sort((a, b) => (b.status?.term ?? 0) - (a.status?.term ?? 0))[0]
  }

  #restore(experiment: Experiment): void {
    if (experiment.healedMs !== undefined) return
    const { clock, cluster } = this.#deps
    experiment.healTimer.cancel()
    experiment.healedMs = clock.monotonicMs()
    experiment.event.healedAtMs = clock.nowMs()
    cluster.faults.restore(experiment.node.plan)
  }

  #observe(): void {
    const nowMs = this.#deps.clock.monotonicMs()
    for (const experiment of this.#experiments) {
      const { event, node, startMs, flow, healedMs = Infinity } = experiment
      const leader = this.#leader(event.broker)
      const wasReplaced = node.status?.role === 'leader' && (leader?.status?.term ?? 0) > node.status.term
      if (wasReplaced && event.newLeader === null) {
        event.newLeader = leader?.plan.id ?? null
        event.electionMs = Math.round(nowMs - startMs)
      }
      const monitor = flow !== undefined && this.#load?.phase === 'running' ? this.#load.monitor : undefined
      if (monitor !== undefined && flow !== undefined) {
        const { sendGapMs, deliveryGapMs } = flow.gaps()
        Object.assign(event, { gapMs: sendGapMs, deliveryGapMs })
      }
      if ((monitor?.lastAckMs(event.broker) ?? nowMs) <= healedMs + AFTERMATH_MS) continue
      flow?.close()
      this.#experiments.delete(experiment)
    }
    if (this.#experiments.size > 0) return
    this.#observer?.cancel()
    this.#observer = undefined
  }
}
