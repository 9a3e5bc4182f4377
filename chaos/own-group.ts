/**
 * A round on a group of its own, for scenarios that destroy the group. It runs the load of
 * `testkit/workloads/recovery.ts`.
 */
import { execFile } from 'node:child_process'
import { readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { systemClock } from '../src/lib/clock.ts'
import type { NodePlan } from '../src/local-cluster/cluster-plan.ts'
import type { NodeProcess } from '../src/local-cluster/node-process.ts'
import { ProcessCluster, type ProcessClusterOptions } from '../src/local-cluster/process-cluster.ts'
import { waitForCount } from '../src/tools/load/load-record.ts'
import { distDir } from '../testkit/paths.ts'
import type { Driver } from '../testkit/workloads/driver.ts'
import { type Expectation, RECOVERY_SETTINGS, RecoveryLoad, type Verified } from '../testkit/workloads/recovery.ts'
import { realDriver } from './features/driver.ts'
import { outageMs, type OwnRoundContext, type OwnRoundResult } from './scenario.ts'

export interface OwnGroup extends OwnRoundContext {
  readonly cluster: ProcessCluster
  readonly driver: Driver
  readonly load: RecoveryLoad
  /** Resolves once `count` more sends have been acknowledged. */
  readonly acknowledged: (count: number) => Promise<void>
  /** Runs `work`, which recovers the group, and verifies the result. */
  readonly recover: (expectation: Expectation, work: () => Promise<void>) => Promise<Verified>
}

const PATIENCE_MS = 90_000

export const storeOf = ({ dir }: NodePlan): string => join(dir, 'store')
const configOf = ({ dir }: NodePlan): string => join(dir, 'broker.properties')

/** Runs the CLI. The promise has the process as `child`, and rejects unless it succeeds. */
export const raftmq = (...args: readonly string[]) =>
  promisify(execFile)(process.execPath, [join(distDir, 'cli/main.js'), ...args])

/** Kills the nodes, and empties their data directories, which may be mount points. */
export async function destroy(nodes: readonly NodeProcess[]): Promise<void> {
  await Promise.all(nodes.map((node) => node.kill()))
  for (const { plan } of nodes) {
    for (const name of readdirSync(storeOf(plan))) rmSync(join(storeOf(plan), name), { recursive: true })
  }
}

/** `args` are those of `raftmq backup restore`. */
export async function restore(nodes: readonly NodeProcess[], ...args: readonly string[]): Promise<void> {
  await Promise.all(nodes.map(({ plan }) => raftmq('backup', 'restore', ...args, '-c', configOf(plan))))
}

/** A kill of a node is a power loss. */
export async function withOwnGroup(
  context: OwnRoundContext,
  { nodes, properties }: Pick<ProcessClusterOptions, 'nodes' | 'properties'>,
  run: (group: OwnGroup) => Promise<void>,
): Promise<OwnRoundResult> {
  const { dir, random, note, mode } = context
  const cluster = await ProcessCluster.start({
    nodes,
    dir,
    ...mode,
    disk: 'write-back',
    distDir,
    properties: (id, plans) => [...Object.entries(RECOVERY_SETTINGS), ...(properties?.(id, plans) ?? [])],
  })
  const violations: unknown[] = []
  function guard(check: () => void): void {
    try {
      check()
    } catch (error) {
      violations.push(error)
    }
  }
  const access = { routeRefreshMs: 1_000, heartbeatIntervalMs: 1_000 }
  const driver = realDriver({ namesrv: cluster.namesrv, access, brokerName: 'broker-a', random, note: () => {}, guard })
  const producerOptions = () => ({ ...driver.producerOptions(), sendTimeoutMs: 5_000 })
  const load = new RecoveryLoad(
    { ...driver, producerOptions, pauseMs: 300 },
    { longestDelayMs: 10_000, patienceMs: PATIENCE_MS },
  )
  let recoveryMs = 0
  try {
    await driver.start()
    await load.prepare()
    await run({
      ...context,
      cluster,
      driver,
      load,
      acknowledged: (count) =>
        waitForCount({
          clock: systemClock,
          count,
          timeoutMs: PATIENCE_MS,
          label: 'acknowledged',
          current: () => load.acknowledged,
        }),
      async recover(expectation, work) {
        const beganMs = systemClock.monotonicMs()
        await work()
        recoveryMs = Math.max(recoveryMs, Math.round(systemClock.monotonicMs() - beganMs))
        const verified = await load.verify(expectation)
        note(`verified: ${JSON.stringify(verified)}`)
        return verified
      },
    })
  } catch (error) {
    violations.push(error)
  } finally {
    await load.stop()
    driver.close()
    await cluster.kill()
  }
  if (violations.length > 0) throw violations[0]
  const { acknowledged, gaps } = load
  return { acknowledged, gapMs: gaps.sendsMs, deliveryGapMs: gaps.deliveriesMs, recoveryMs }
}

/** The fields that the scenarios with `ownRound` share. Most of them apply only to the plain traffic. */
export const WITHOUT_PLAIN_TRAFFIC = {
  skipsFeatures: true,
  fault: () => Promise.reject(new Error('the round injects its own faults')),
  holdMs: 0,
  recoverWithinMs: PATIENCE_MS,
  // Nodes restart under load, but the load stops while the group is destroyed.
  maxGapMs: outageMs(0),
} as const
