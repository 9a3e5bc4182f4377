/** Runs each node of a local cluster in a child process and restarts it if it exits. */
import { fork, type ChildProcess } from 'node:child_process'
import { closeSync, openSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { BrokerStatus } from '../server/running-broker.ts'
import type { Clock } from '../lib/clock.ts'
import { deferred } from '../lib/deferred.ts'
import { defineErrors } from '../lib/errors.ts'
import { readFromChild, type ToChild } from '../host/child-channel.ts'
import { describeError } from '../host/user-errors.ts'
import type { NodePlan } from './cluster-plan.ts'
import { nodeSurroundings } from './node-environment.ts'
import { isServing, notServing } from './readiness.ts'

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

export interface SupervisorDeps {
  readonly nodes: readonly NodePlan[]
  /** Writes the node's `.properties` file, recreating its directory if needed, and returns the path. May throw. */
  readonly configOf: (node: NodePlan) => string
  readonly restart: boolean
  readonly verbose: boolean
  readonly clock: Clock
  /** Called when a node has been removed from its group. It is not restarted. */
  readonly removed: (node: NodePlan) => void
  /** Prints a line of progress. */
  readonly say: (line: string) => void
}

export interface Supervisor {
  readonly nodes: readonly SupervisedNode[]
  /** Resolves when all nodes are ready and every group has a leader. Rejects if a node fails to start. */
  readonly ready: Promise<void>
  /** Shuts down all nodes gracefully and kills those that exceed the shutdown timeout. */
  stop(): Promise<void>
  /** Kills all nodes with SIGKILL. */
  kill(): void
}

/** Print the state of the nodes if startup takes longer than this. */
const SLOW_START_MS = 10_000

const STOP_WITHIN_MS = 15_000

interface Child {
  readonly plan: NodePlan
  process: ChildProcess | undefined
  status: BrokerStatus | undefined
  startedMs: number
  /** Consecutive crashes shortly after startup. */
  quickDeaths: number
  failure: string | undefined
  isRemoved: boolean
}

export function supervise(deps: SupervisorDeps): Supervisor {
  const { clock, say } = deps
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
    quickDeaths: 0,
    failure: undefined,
    isRemoved: false,
  }))
  const slow = clock.after(SLOW_START_MS, () => {
    say(`not ready after ${SLOW_START_MS / 1000} s: ${notServing(children)}; see the node.log files for details`)
  })
  for (const child of children) start(child)

  /** A failure here counts as a crash of this node and does not affect the others. */
  function start(child: Child): void {
    child.startedMs = clock.monotonicMs()
    child.failure = undefined
    let forked: ChildProcess
    try {
      forked = forkNode(deps, child.plan)
    } catch (error) {
      child.failure = describeError(error)
      return ended(child, 'spawn failed')
    }
    child.process = forked
    forked.on('message', (message) => {
      if (child.process === forked) hear(child, message)
    })
    forked.on('error', (error) => {
      child.failure = error.message
      // A process that failed to spawn emits no exit event.
      if (forked.pid === undefined && child.process === forked) ended(child, 'spawn failed')
    })
    forked.on('exit', (code, signal) => {
      if (child.process === forked) ended(child, signal === null ? `exit code ${code}` : signal)
    })
  }

  function hear(child: Child, raw: unknown): void {
    const message = readFromChild(raw)
    if (message === undefined) return
    if (message.type === 'failed') {
      child.failure = message.message
      return
    }
    if (message.type === 'removed') {
      child.isRemoved = true
      deps.removed(child.plan)
      return
    }
    const before = child.status
    child.status = message.status
    for (const news of newsOf(before, message.status, isReady)) say(`${nameOf(child.plan)} ${news}`)
    look()
  }

  function look(): void {
    if (isReady || !isServing(children)) return
    isReady = true
    slow.cancel()
    ready.resolve()
  }

  function ended(child: Child, how: string): void {
    child.process = undefined
    child.status = undefined
    if (isStopping) return
    if (child.isRemoved) {
      say(`${nameOf(child.plan)} was removed from its group and will not be restarted`)
      return look()
    }
    const why = child.failure === undefined ? how : `${how}: ${child.failure}`
    if (!isReady && child.failure !== undefined) {
      const message = `${nameOf(child.plan)} failed to start: ${child.failure}`
      return ready.reject(supervisorErrors.create('CLUSTER_NODE_FAILED', message))
    }
    if (!deps.restart) return say(`${nameOf(child.plan)} exited (${why}); not restarting because of --no-restart`)
    child.quickDeaths = clock.monotonicMs() - child.startedMs < QUICK_DEATH_MS ? child.quickDeaths + 1 : 0
    const delayMs = nextDelayMs(child.quickDeaths)
    say(`${nameOf(child.plan)} exited (${why}); restarting ${delayMs === 0 ? 'now' : `in ${delayMs} ms`}`)
    if (delayMs === 0) return start(child)
    clock.after(delayMs, () => {
      if (!isStopping) start(child)
    })
  }

  function signalAll(signal: NodeJS.Signals): void {
    for (const { process: running } of children) running?.kill(signal)
  }

  return {
    get nodes() {
      return children.map(({ plan, process: running, status }) => ({ plan, pid: running?.pid, status }))
    },
    ready: ready.promise,
    async stop() {
      isStopping = true
      slow.cancel()
      const exits = children.flatMap(({ process: running }) => (running === undefined ? [] : [exitOf(running)]))
      const stop: ToChild = { type: 'stop' }
      for (const { process: running } of children) {
        if (running?.connected === true) running.send(stop, () => {})
      }
      const overdue = clock.after(STOP_WITHIN_MS, () => {
        say(`killing the nodes that did not stop within ${STOP_WITHIN_MS / 1000} s`)
        signalAll('SIGKILL')
      })
      await Promise.all(exits)
      overdue.cancel()
    },
    kill() {
      isStopping = true
      slow.cancel()
      signalAll('SIGKILL')
    },
  }
}

function forkNode(deps: SupervisorDeps, plan: NodePlan): ChildProcess {
  const config = deps.configOf(plan)
  const log = openSync(join(plan.dir, 'node.log'), 'a')
  try {
    const flags = deps.verbose ? ['--verbose'] : []
    const main = fileURLToPath(new URL('../cli/main.js', import.meta.url))
    const { env, execArgv } = nodeSurroundings(process)
    return fork(main, [...flags, 'broker', '-c', config], { stdio: ['ignore', log, log, 'ipc'], env, execArgv })
  } finally {
    closeSync(log)
  }
}

/** A node that ran for longer than this is restarted without backoff. */
const QUICK_DEATH_MS = 10_000

function exitOf(child: ChildProcess): Promise<void> {
  return new Promise((resolve) => {
    child.once('exit', () => resolve())
  })
}

const nameOf = ({ broker, id }: Pick<NodePlan, 'broker' | 'id'>): string => `${broker} ${id}`

const FIRST_DELAY_MS = 200
const MAX_DELAY_MS = 5000

/** The restart delay: none after the first crash, then exponential backoff. */
export function nextDelayMs(quickDeaths: number): number {
  if (quickDeaths <= 1) return 0
  return Math.min(FIRST_DELAY_MS * 2 ** (quickDeaths - 2), MAX_DELAY_MS)
}

/**
 * The events to print for a status change. Elections before the cluster is ready are omitted, because the startup
 * summary shows the leaders.
 */
export function newsOf(before: BrokerStatus | undefined, now: BrokerStatus, isUp: boolean): string[] {
  const news: string[] = []
  if (now.isDiskFull && before?.isDiskFull !== true) news.push('is rejecting writes because its disk is full')
  if (!now.isDiskFull && before?.isDiskFull === true) news.push('is accepting writes again; disk space is available')
  if (isUp && leads(now) && !leads(before)) news.push(`became leader (term ${now.term})`)
  return news
}

const leads = (status: BrokerStatus | undefined): boolean => status?.role === 'leader' && status.isReady
