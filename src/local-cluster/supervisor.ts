/** Runs each node of a local cluster in a child process and restarts it if it exits. */
import { fork, type ChildProcess } from 'node:child_process'
import { closeSync, openSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { BrokerStatus } from '../server/running-broker.ts'
import { present } from '../lib/assert.ts'
import type { Clock } from '../lib/clock.ts'
import { deferred } from '../lib/deferred.ts'
import { defineErrors } from '../lib/errors.ts'
import { readFromChild, type ToChild } from '../process/child-channel.ts'
import { describeError } from '../process/user-errors.ts'
import type { Backend } from './balancer.ts'
import { type NodePlan, planErrors } from './cluster-plan.ts'
import { type FaultsMessage, type NodeFaults, withFaultAgent } from './faults/node-faults.ts'
import { Partitions } from './faults/partitions.ts'
import { nodeProcessOptions } from '../process/node-environment.ts'
import { isServing, describeUnreadyNodes } from './readiness.ts'

export const supervisorErrors = defineErrors({
  CLUSTER_NODE_FAILED: {
    doc: 'A node of a local cluster failed to start. The message names the node and the cause.',
    retriable: false,
  },
})

export interface SupervisedNode {
  readonly plan: NodePlan
  readonly pid: number | undefined
  /** Undefined while the node is down or has not reported its status. */
  readonly status: BrokerStatus | undefined
}

/**
 * - `kill`: SIGKILL, and the node stays down
 * - `pause`: SIGSTOP, which Windows does not have
 * - `isolate`: the node is cut off from its peers; clients and the name server still reach it
 */
export type ProcessFault = 'kill' | 'pause' | 'isolate'

/** Injects faults into the nodes of a supervisor. `node` is a `SupervisedNode.plan`. */
export interface SupervisorFaults {
  /**
   * The node must be running and have no fault.
   * @throws `CLUSTER_INVALID` if the platform does not support the fault.
   */
  inject(node: NodePlan, fault: ProcessFault): void
  /** Ends the node's fault, if it has one. */
  restore(node: NodePlan): void
}

export interface SupervisorDeps {
  readonly nodes: readonly NodePlan[]
  /** Writes the node's `.properties` file, recreating its directory if needed, and returns the path. May throw. */
  readonly writeConfig: (node: NodePlan) => string
  readonly restart: boolean
  readonly verbose: boolean
  readonly clock: Clock
  /** Called when a node has been removed from its group. It is not restarted. */
  readonly onRemoved: (node: NodePlan) => void
  /** Prints a line of progress. */
  readonly print: (line: string) => void
}

export interface Supervisor {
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

/** Print the state of the nodes if startup takes longer than this. */
const SLOW_START_MS = 10_000

const SHUTDOWN_TIMEOUT_MS = 15_000

interface Child {
  readonly plan: NodePlan
  process: ChildProcess | undefined
  status: BrokerStatus | undefined
  startedMs: number
  /** Consecutive crashes shortly after startup. */
  consecutiveCrashes: number
  failure: string | undefined
  isRemoved: boolean
  /** Receives the answer to the latest health check. */
  onHealthy?: () => void
  fault: ProcessFault | undefined
  /** Whether the current process was ended by `inject`, so that its exit is not a crash. */
  wasKilled: boolean
}

export function supervise(deps: SupervisorDeps): Supervisor {
  const { clock, print: printLine } = deps
  const ready = deferred<void>()
  // Avoids an unhandled rejection before the caller awaits the promise.
  ready.promise.catch(() => undefined)
  let isReady = false
  let isStopping = false
  const children: readonly Child[] = deps.nodes.map((plan) => ({
    plan,
    process: undefined,
    status: undefined,
    startedMs: 0,
    consecutiveCrashes: 0,
    failure: undefined,
    isRemoved: false,
    fault: undefined,
    wasKilled: false,
  }))
  const partitions = new Partitions()
  const faultsOf = ({ plan }: Child): NodeFaults => ({
    network: { blockedPorts: partitions.blockedPorts(plan, deps.nodes) },
  })
  const slowStartTimer = clock.after(SLOW_START_MS, () => {
    printLine(
      `not ready after ${SLOW_START_MS / 1000} s: ${describeUnreadyNodes(children)}; see the node.log files for details`,
    )
  })
  for (const child of children) start(child)

  /** A failure here counts as a crash of this node and does not affect the others. */
  function start(child: Child): void {
    child.startedMs = clock.monotonicMs()
    child.failure = undefined
    child.wasKilled = false
    let forked: ChildProcess
    try {
      forked = forkNode(deps, child.plan, faultsOf(child))
    } catch (error) {
      child.failure = describeError(error)
      return onExit(child, 'spawn failed')
    }
    child.process = forked
    forked.on('message', (message) => {
      if (child.process === forked) onMessage(child, message)
    })
    forked.on('error', (error) => {
      child.failure = error.message
      // A process that failed to spawn emits no exit event.
      if (forked.pid === undefined && child.process === forked) onExit(child, 'spawn failed')
    })
    forked.on('exit', (code, signal) => {
      if (child.process === forked) onExit(child, signal === null ? `exit code ${code}` : signal)
    })
  }

  function onMessage(child: Child, raw: unknown): void {
    const message = readFromChild(raw)
    if (message === undefined) return
    if (message.type === 'healthy') return child.onHealthy?.()
    if (message.type === 'failed') {
      child.failure = message.message
      return
    }
    if (message.type === 'removed') {
      child.isRemoved = true
      deps.onRemoved(child.plan)
      return
    }
    const previous = child.status
    child.status = message.status
    for (const events of statusEvents(previous, message.status, isReady)) printLine(`${nodeName(child.plan)} ${events}`)
    checkReady()
  }

  function checkReady(): void {
    if (isReady || !isServing(children)) return
    isReady = true
    slowStartTimer.cancel()
    ready.resolve()
  }

  function onExit(child: Child, cause: string): void {
    child.process = undefined
    child.status = undefined
    if (isStopping) return
    if (child.wasKilled) return child.fault === 'kill' ? undefined : start(child)
    if (child.isRemoved) {
      printLine(`${nodeName(child.plan)} was removed from its group and will not be restarted`)
      return checkReady()
    }
    const reason = child.failure === undefined ? cause : `${cause}: ${child.failure}`
    if (!isReady && child.failure !== undefined) {
      const message = `${nodeName(child.plan)} failed to start: ${child.failure}`
      return ready.reject(supervisorErrors.create('CLUSTER_NODE_FAILED', message))
    }
    if (!deps.restart)
      return printLine(`${nodeName(child.plan)} exited (${reason}); not restarting because of --no-restart`)
    child.consecutiveCrashes =
      clock.monotonicMs() - child.startedMs < STABLE_UPTIME_MS ? child.consecutiveCrashes + 1 : 0
    const delayMs = restartDelayMs(child.consecutiveCrashes)
    printLine(`${nodeName(child.plan)} exited (${reason}); restarting ${delayMs === 0 ? 'now' : `in ${delayMs} ms`}`)
    if (delayMs === 0) return start(child)
    clock.after(delayMs, () => {
      if (!isStopping) start(child)
    })
  }

  function signalAll(signal: NodeJS.Signals): void {
    for (const { process: running } of children) running?.kill(signal)
  }

  function sendFaults(): void {
    for (const child of children) {
      const message: FaultsMessage = { type: 'faults', faults: faultsOf(child) }
      if (child.process?.connected === true) child.process.send(message, () => {})
    }
  }

  const childOf = (node: NodePlan): Child =>
    present(
      children.find(({ plan }) => plan === node),
      'a supervised node',
    )

  const faults: SupervisorFaults = {
    inject(node, fault) {
      if (fault === 'pause' && process.platform === 'win32')
        throw planErrors.create('CLUSTER_INVALID', 'Windows cannot pause a process; isolate the node instead')
      const child = childOf(node)
      const running = present(child.process, 'a running node')
      if (fault === 'isolate') {
        partitions.separate([node])
        sendFaults()
      } else running.kill(fault === 'kill' ? 'SIGKILL' : 'SIGSTOP')
      child.fault = fault
      child.wasKilled ||= fault === 'kill'
      printLine(`${nodeName(node)} has an injected fault: ${fault}`)
    },
    restore(node) {
      const child = childOf(node)
      const { fault, process: running } = child
      if (fault === undefined) return
      child.fault = undefined
      partitions.rejoin([node])
      sendFaults()
      if (fault === 'pause') running?.kill('SIGCONT')
      if (isStopping) return
      printLine(`${nodeName(node)} is restored`)
      if (fault === 'kill' && running === undefined) start(child)
    },
  }

  return {
    get nodes() {
      return children.map(({ plan, process: running, status }) => ({ plan, pid: running?.pid, status }))
    },
    faults,
    backendsOf: (broker) => children.filter(({ plan }) => plan.broker === broker).map(backendOf),
    ready: ready.promise,
    async stop() {
      isStopping = true
      slowStartTimer.cancel()
      for (const { plan } of children) faults.restore(plan)
      const exits = children.flatMap(({ process: running }) => (running === undefined ? [] : [waitForExit(running)]))
      const stop: ToChild = { type: 'stop' }
      for (const { process: running } of children) {
        if (running?.connected === true) running.send(stop, () => {})
      }
      const timeout = clock.after(SHUTDOWN_TIMEOUT_MS, () => {
        printLine(`killing the nodes that did not stop within ${SHUTDOWN_TIMEOUT_MS / 1000} s`)
        signalAll('SIGKILL')
      })
      await Promise.all(exits)
      timeout.cancel()
    },
    kill() {
      isStopping = true
      slowStartTimer.cancel()
      signalAll('SIGKILL')
    },
  }
}

function backendOf(child: Child): Backend {
  const check: ToChild = { type: 'check' }
  let isUnsent = false
  return {
    ports: child.plan.ports,
    get status() {
      return child.status
    },
    check(passed) {
      child.onHealthy = passed
      // Checks must not pile up once the channel of a paused node is full.
      if (isUnsent || child.process?.connected !== true) return
      isUnsent = true
      child.process.send(check, () => (isUnsent = false))
    },
  }
}

function forkNode(deps: SupervisorDeps, plan: NodePlan, faults: NodeFaults): ChildProcess {
  const config = deps.writeConfig(plan)
  const log = openSync(join(plan.dir, 'node.log'), 'a')
  try {
    const flags = deps.verbose ? ['--verbose'] : []
    const dist = new URL('../', import.meta.url)
    const main = fileURLToPath(new URL('cli/main.js', dist))
    const { env, execArgv } = withFaultAgent(nodeProcessOptions(process), dist, { disk: 'plain', faults })
    return fork(main, [...flags, 'broker', '-c', config], { stdio: ['ignore', log, log, 'ipc'], env, execArgv })
  } finally {
    closeSync(log)
  }
}

/** A node that ran for longer than this is restarted without backoff. */
const STABLE_UPTIME_MS = 10_000

function waitForExit(child: ChildProcess): Promise<void> {
  return new Promise((resolve) => {
    child.once('exit', () => resolve())
  })
}

const nodeName = ({ broker, id }: Pick<NodePlan, 'broker' | 'id'>): string => `${broker} ${id}`

const FIRST_DELAY_MS = 200
const MAX_DELAY_MS = 5000

/** The restart delay: none after the first crash, then exponential backoff. */
export function restartDelayMs(consecutiveCrashes: number): number {
  if (consecutiveCrashes <= 1) return 0
  return Math.min(FIRST_DELAY_MS * 2 ** (consecutiveCrashes - 2), MAX_DELAY_MS)
}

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
  if (!current.isDiskFull && previous?.isDiskFull === true)
    events.push('is accepting writes again; disk space is available')
  if (isClusterReady && isReadyLeader(current) && !isReadyLeader(previous))
    events.push(`became leader (term ${current.term})`)
  return events
}

const isReadyLeader = (status: BrokerStatus | undefined): boolean => status?.role === 'leader' && status.isReady
