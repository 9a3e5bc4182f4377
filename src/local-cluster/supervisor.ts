/** Keeps the node processes of `raftmq up` running: restarts those that exit, and reports their progress. */
import type { BrokerStatus } from '../server/running-broker.ts'
import { present } from '../lib/assert.ts'
import type { Clock, Timer } from '../lib/clock.ts'
import { defineErrors } from '../lib/errors.ts'
import { countCrash, restartDelayMs } from '../lib/restart-backoff.ts'
import { LOCAL_NODES } from '../process/io-thread-count.ts'
import { describeError } from '../process/user-errors.ts'
import type { Backend } from './balancer.ts'
import type { NodePlan } from './cluster-plan.ts'
import { ProcessFaults } from './process-faults.ts'
import { NodeProcess, type NodeProcessOptions } from './node-process.ts'
import { isServing, describeUnreadyNodes } from './readiness.ts'

export const supervisorErrors = defineErrors({
  CLUSTER_NODE_FAILED: {
    doc: 'A node of a local cluster failed to start.',
    retriable: false,
  },
})

export interface SupervisedNode {
  readonly plan: NodePlan
  readonly pid: number | undefined
  /** Undefined while the node is down or has not reported its status. */
  readonly status: BrokerStatus | undefined
}

/** Its `node` arguments are values of `SupervisedNode.plan`. */
export type SupervisorFaults = Pick<ProcessFaults, 'check' | 'inject' | 'restore'>

export interface SupervisorDeps extends Pick<NodeProcessOptions, 'writeConfig'> {
  readonly nodes: readonly NodePlan[]
  /** The delays of every node. */
  readonly delays?: NodeProcessOptions['faults']
  readonly restart: boolean
  readonly verbose: boolean
  readonly clock: Clock
  /** Called when a node has been removed from its group. It is not restarted. */
  readonly onRemoved: (node: NodePlan) => void
  /** Prints a line of progress. */
  readonly print: (line: string) => void
}

export interface Supervisor {
  /** Without those that were removed from their group. */
  readonly nodes: readonly SupervisedNode[]
  /** The nodes of a group, for its balancer. */
  backendsOf(broker: string): readonly Backend[]
  readonly faults: SupervisorFaults
  /** Resolves when all nodes are ready and every group has a leader. Rejects if a node fails to start. */
  readonly ready: Promise<void>
  /** Shuts down all nodes gracefully and kills those that exceed the shutdown timeout. */
  stop(): Promise<void>
  /** Kills all nodes with SIGKILL. */
  kill(): void
}

/** How often the state of the nodes is printed until the cluster is ready. A slow start is not a failure. */
const PROGRESS_PERIOD_MS = 10_000

const SHUTDOWN_TIMEOUT_MS = 15_000

interface Child {
  readonly node: NodeProcess
  startedMs: number
  /** Consecutive crashes shortly after startup. */
  consecutiveCrashes: number
}

/** The wait until the cluster serves for the first time. */
class Startup {
  readonly ready = Promise.withResolvers<void>()
  readonly progress: Timer
  readonly #nodes: readonly NodeProcess[]
  isReady = false

  constructor(nodes: readonly NodeProcess[], { clock, print }: SupervisorDeps) {
    this.#nodes = nodes
    // Avoids an unhandled rejection before the caller awaits the promise.
    this.ready.promise.catch(() => undefined)
    let waitedMs = 0
    this.progress = clock.every(PROGRESS_PERIOD_MS, () => {
      waitedMs += PROGRESS_PERIOD_MS
      const isMissing = nodes.some(({ pid, isRemoved }) => pid === undefined && !isRemoved)
      const hint = isMissing ? '; see the node.log files for details' : ''
      print(`still starting after ${waitedMs / 1000} s: ${describeUnreadyNodes(nodes)}${hint}`)
    })
  }

  check(): void {
    if (this.isReady || !isServing(this.#nodes)) return
    this.isReady = true
    this.progress.cancel()
    this.ready.resolve()
  }
}

export function supervise(deps: SupervisorDeps): Supervisor {
  const { clock, print: printLine } = deps
  let isStopping = false
  const children = deps.nodes.map((plan) => {
    const node = new NodeProcess(plan, {
      writeConfig: deps.writeConfig,
      verbose: deps.verbose,
      execArgv: process.execArgv,
      environment: { [LOCAL_NODES]: `${deps.nodes.length}` },
      disk: 'faulty',
      faults: deps.delays,
      onStatus(status, previous) {
        for (const event of statusEvents(previous, status, startup.isReady)) printLine(`${nodeName(plan)} ${event}`)
        startup.check()
      },
      onRemoved() {
        node.isRemoved = true
        deps.onRemoved(plan)
      },
      onExit: (cause, failure) => onExit(child, cause, failure),
    })
    const child: Child = { node, startedMs: 0, consecutiveCrashes: 0 }
    return child
  })
  const nodes = children.map(({ node }) => node)
  const faults = new ProcessFaults({
    clock,
    nodes,
    print: printLine,
    start: (node) => start(present(children[nodes.indexOf(node)], 'a supervised node')),
  })
  const startup = new Startup(nodes, deps)
  for (const child of children) start(child)

  /** A failure here counts as a crash of this node and does not affect the others. */
  function start(child: Child): void {
    child.startedMs = clock.monotonicMs()
    try {
      child.node.start({ faults: faults.faultsAtStart(child.node.plan) })
    } catch (error) {
      onExit(child, 'spawn failed', describeError(error))
    }
  }

  function onExit(child: Child, cause: string, failure: string | undefined): void {
    const name = nodeName(child.node.plan)
    if (isStopping || faults.keepsDown(child.node.plan)) return
    if (child.node.isRemoved) {
      printLine(`${name} was removed from its group and will not be restarted`)
      return startup.check()
    }
    const reason = failure === undefined ? cause : `${cause}: ${failure}`
    if (!startup.isReady && failure !== undefined) {
      const message = `${name} failed to start: ${failure}`
      return startup.ready.reject(supervisorErrors.create('CLUSTER_NODE_FAILED', message))
    }
    if (!deps.restart) return printLine(`${name} exited (${reason}); not restarting because of --no-restart`)
    child.consecutiveCrashes = countCrash(child.consecutiveCrashes, clock.monotonicMs() - child.startedMs)
    const delayMs = restartDelayMs(child.consecutiveCrashes)
    printLine(`${name} exited (${reason}); restarting ${delayMs === 0 ? 'now' : `in ${delayMs} ms`}`)
    if (delayMs === 0) return start(child)
    clock.after(delayMs, () => {
      if (!isStopping) start(child)
    })
  }

  function beginStop(): void {
    isStopping = true
    startup.progress.cancel()
    faults.close()
  }

  function killAll(): void {
    for (const node of nodes) node.signal('SIGKILL')
  }

  return {
    get nodes() {
      return nodes.flatMap(({ plan, pid, status, isRemoved }) => (isRemoved ? [] : { plan, pid, status }))
    },
    faults,
    backendsOf: (broker) => nodes.filter(({ plan }) => plan.broker === broker),
    ready: startup.ready.promise,
    async stop() {
      beginStop()
      const exits = nodes.map((node) => node.stop())
      const timeout = clock.after(SHUTDOWN_TIMEOUT_MS, () => {
        printLine(`killing the nodes that did not stop within ${SHUTDOWN_TIMEOUT_MS / 1000} s`)
        killAll()
      })
      await Promise.all(exits)
      timeout.cancel()
    },
    kill() {
      beginStop()
      killAll()
    },
  }
}

const nodeName = ({ broker, id }: Pick<NodePlan, 'broker' | 'id'>): string => `${broker} ${id}`

/**
 * The events to print for a status change. Elections before the cluster is ready are omitted, because the startup
 * summary shows the leaders.
 */
export function statusEvents(
  previous: BrokerStatus | undefined,
  current: BrokerStatus,
  isClusterReady: boolean,
): string[] {
  const events: string[] = []
  if (current.isDiskFull && previous?.isDiskFull !== true) events.push('is rejecting writes because its disk is full')
  if (!current.isDiskFull && previous?.isDiskFull === true) {
    events.push('is accepting writes again; disk space is available')
  }
  if (isClusterReady && isReadyLeader(current) && !isReadyLeader(previous)) {
    events.push(`became leader (term ${current.term})`)
  }
  return events
}

const isReadyLeader = (status: BrokerStatus | undefined): boolean => status?.role === 'leader' && status.isReady
