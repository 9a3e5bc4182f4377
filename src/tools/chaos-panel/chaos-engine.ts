/**
 * The engine behind the console's chaos panel: injects faults into the nodes of `raftmq up` and measures the effect.
 */
import { planErrors } from '../../local-cluster/cluster-plan.ts'
import { isSimulated } from '../../local-cluster/faults/node-faults.ts'
import type { LocalCluster } from '../../local-cluster/local-cluster.ts'
import type { ChaosController, ChaosEvent, ChaosFault, ChaosLoad, ChaosState } from '../../http-api/api/chaos.ts'
import type { BrokerView } from '../../http-api/core/broker-view.ts'
import type { Clock, Timer } from '../../lib/clock.ts'
import { type Deferred, deferred } from '../../lib/deferred.ts'
import { toError } from '../../lib/errors.ts'
import { processTarget } from '../faults/local.ts'
import { targetNodes } from '../faults/plan.ts'
import { FaultedGroup } from '../faults/rounds.ts'
import { nodeName, type TargetNode } from '../faults/target.ts'
import type { ClusterAccess } from '../load/topic-follower.ts'
import { VerifiedLoad } from './verified-load.ts'

export interface ChaosEngineDeps {
  readonly clock: Clock
  readonly cluster: Pick<LocalCluster, 'nodes' | 'faults'>
  readonly access: ClusterAccess
}

/** A fault that is in effect, or whose aftermath is still being measured. */
interface Experiment {
  /** Resolves when the nodes are restored. */
  heal(): Promise<void>
  readonly isHealed: () => boolean
  /** Ends the measurement. */
  readonly end: AbortController
  /** Resolved when the group has recovered, or the measurement has ended without that. */
  readonly finished: Deferred<void>
}

const MAX_EVENTS = 100
/** How long the aftermath of a fault is measured at most. */
const RECOVERY_TIMEOUT_MS = 120_000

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
    this.#starting = this.#start(load).finally(() => {
      this.#starting = undefined
    })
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
    // A healed node is still starting, so a load that ended now would report its group as down.
    const experiments = [...this.#experiments]
    void this.#load?.finish(Promise.all(experiments.map(({ finished }) => finished.promise))).then(() => {
      for (const { end } of experiments) end.abort()
    })
  }

  async inject(request: ChaosFault): Promise<void> {
    const { clock, cluster, access } = this.#deps
    const { fault, durationMs, broker = cluster.nodes[0]?.plan.broker ?? '' } = request
    const size = this.#checkedSize(broker, request)
    const load = this.#load?.phase === 'running' ? this.#load : undefined
    const target = processTarget(cluster)
    const until = new AbortController()
    const end = new AbortController()
    const deps = { clock, access, target, monitor: load?.monitor, timeoutMs: RECOVERY_TIMEOUT_MS, signal: end.signal }
    const group = new FaultedGroup({ ...deps, plan: { broker, size } })
    let found: Victims | undefined
    try {
      found = await group.find((view) => victimsIn(view, request))
      if (found === undefined) throw conflict(`${broker} ${absenceText(request)}`)
      for (const node of found.nodes) await target.describe(fault, node)
    } catch (error) {
      group.close()
      throw error
    }
    const event: ChaosEvent = {
      atMs: clock.nowMs(),
      fault,
      broker,
      node: found.nodes.map(nodeName).join(', '),
      isSimulated: isSimulated(fault),
      mode: found.mode,
      healedAtMs: null,
      newLeader: null,
      electionMs: null,
      gapMs: null,
      deliveryGapMs: null,
    }
    let healTimer: Timer | undefined
    const experiment: Experiment = {
      async heal() {
        until.abort()
        await target.heal()
        event.healedAtMs ??= clock.nowMs()
      },
      isHealed: () => until.signal.aborted,
      end,
      finished: deferred(),
    }
    // End the measurement of earlier faults that are healed, so that the gaps of this fault are not charged to them.
    for (const earlier of this.#experiments) if (earlier.isHealed()) earlier.end.abort()
    this.#experiments.add(experiment)
    const injected = deferred<void>()
    void group
      .round(fault, fault, found.nodes, {
        until: until.signal,
        onInjected: () => {
          this.#events = [...this.#events, event].slice(-MAX_EVENTS)
          healTimer = clock.after(durationMs, () => void experiment.heal())
          injected.resolve()
        },
        onProgress({ newLeader, electionMs, sendGapMs, deliveryGapMs }) {
          Object.assign(
            event,
            { newLeader, electionMs },
            load?.isSending === true && { gapMs: sendGapMs, deliveryGapMs },
          )
        },
      })
      // This reports only a failure to inject. After the injection, a group that does not recover shows in the verdict.
      .catch((error: unknown) => injected.reject(toError(error)))
      .finally(() => {
        healTimer?.cancel()
        group.close()
        this.#experiments.delete(experiment)
        experiment.finished.resolve()
      })
    await injected.promise
  }

  async heal(): Promise<void> {
    await Promise.all(Array.from(this.#experiments, (experiment) => experiment.heal()))
  }

  /**
   * Ends the faults, and the load without verifying it or waiting for its sends, which a fault may be blocking.
   */
  close(): void {
    for (const { end } of this.#experiments) end.abort()
    void Promise.allSettled([this.#starting]).then(() => this.#load?.close())
  }

  /** The number of nodes in the group. */
  #checkedSize(broker: string, { node, fault }: ChaosFault): number {
    const ids = this.#deps.cluster.nodes.flatMap(({ plan }) => (plan.broker === broker ? plan.id : []))
    if (ids.length === 0) throw conflict(`this cluster has no broker group ${broker}`)
    if (node !== undefined && !ids.includes(node)) throw conflict(`${broker} has no node ${node}`)
    if ((fault === 'isolate' || fault === 'lag-kill') && ids.length === 1) {
      throw conflict(`${broker} has a single node, so it has no peers`)
    }
    return ids.length
  }
}

interface Victims extends Pick<BrokerView, 'mode'> {
  readonly nodes: readonly TargetNode[]
}

/** The nodes that the fault is aimed at. Undefined until all of them have responded. */
function victimsIn(view: BrokerView, { node, fault }: ChaosFault): Victims | undefined {
  const responding = targetNodes({ ...view, nodes: view.nodes.filter(({ up }) => up) })
  const isAll = node === undefined && fault === 'power-off'
  const nodes = responding.filter(({ id }) => isAll || id === (node ?? view.leader))
  const isComplete = nodes.length > 0 && (!isAll || nodes.length === view.nodes.length)
  return isComplete ? { nodes, mode: view.mode } : undefined
}

function absenceText({ node, fault }: ChaosFault): string {
  if (node !== undefined) return `${node} does not respond`
  return fault === 'power-off' ? 'has a node that does not respond; heal it first' : 'has no leader now'
}
