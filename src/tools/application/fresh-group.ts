/** A broker group of local processes that exists only for one run of a command, and records its traffic. */
import { copyFileSync, mkdtempSync, rmSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { Admin } from '../../client/index.ts'
import type { Mode } from '../../http-api/api/schemas.ts'
import type { Clock } from '../../lib/clock.ts'
import { type Conditions, delayFaults } from '../../local-cluster/faults/delays.ts'
import { ProcessCluster } from '../../local-cluster/process-cluster.ts'
import { ProcessFaults } from '../../local-cluster/process-faults.ts'
import { atExit } from '../../process/at-exit.ts'
import { untilMode } from '../compare/poll-nodes.ts'
import { processTarget } from '../faults/local.ts'
import { type Fault, planFaults } from '../faults/plan.ts'
import { analyzeTraffic } from '../traffic/analyze.ts'
import { nextTraffic } from '../traffic/feed.ts'
import { namesrvVariables, type TestedGroup } from './tested-group.ts'

export interface FreshGroupDeps {
  readonly clock: Clock
  /** Is emptied first, and removed with the group. */
  readonly dir: string
  readonly mode: Mode
  readonly conditions: Conditions
  /** Created before the command starts. */
  readonly topics: readonly string[]
  readonly faults: readonly Fault[]
  /** How long to wait for a queue that cannot be read back. */
  readonly readTimeoutMs: number
  /** Ends the start. */
  readonly signal: AbortSignal
}

export const NODES = 3

/** The user's settings for another cluster would keep `raftmq` commands from connecting to this one. */
const PLAINTEXT_AND_ANONYMOUS = {
  RAFTMQ_TLS: 'false',
  RAFTMQ_ACCESS_KEY: undefined,
  RAFTMQ_SECRET_KEY: undefined,
  RAFTMQ_SECURITY_TOKEN: undefined,
}

export async function freshGroup(deps: FreshGroupDeps): Promise<TestedGroup> {
  const { clock, dir, mode, readTimeoutMs, signal } = deps
  const recording = join(dir, 'traffic')
  const remove = (): void => rmSync(dir, { recursive: true, force: true, maxRetries: 20, retryDelay: 100 })
  remove()
  const baseFaults = delayFaults(deps.conditions)
  const options = { ...mode, nodes: NODES, dir, baseFaults, recording, grpc: true, signal }
  const cluster = await ProcessCluster.start(options).catch((error: unknown) => {
    // Any other error refers to the logs in the directory.
    if (signal.aborted) remove()
    throw error
  })
  const { nodes, namesrv } = cluster
  // A paused node would not notice that its parent has gone.
  const cancelAtExit = atExit(() => {
    for (const node of nodes) node.signal('SIGKILL')
    remove()
  })
  const faults = new ProcessFaults({ clock, nodes, start: (node) => node.start(), print() {} })
  const close: TestedGroup['close'] = async ({ keepsLogs }) => {
    faults.close()
    await cluster.kill()
    const logs = keepsLogs ? mkdtempSync(join(dirname(dir), 'logs-')) : undefined
    if (logs !== undefined) {
      for (const { id, plan } of nodes) copyFileSync(join(plan.dir, 'node.log'), join(logs, `${id}.log`))
    }
    remove()
    cancelAtExit()
    return logs
  }
  const access = { namesrv }
  using admin = new Admin({ ...access, clock })
  try {
    await untilMode({ admin, clock, signal }, mode)
    for (const topic of deps.topics) await admin.createTopic({ topic })
    const target = processTarget({ nodes, faults })
    return {
      access,
      target,
      plan: await planFaults({ clock, access, target, broker: undefined, faults: deps.faults }),
      variables: {
        ...PLAINTEXT_AND_ANONYMOUS,
        ...namesrvVariables(namesrv),
        ROCKETMQ_ENDPOINTS: cluster.grpcAddress,
      },
      next: (evidence, until) => nextTraffic({ clock, recording }, evidence, until),
      analyze: ({ observed: { rounds, declared }, startMs, endMs }, abandon) =>
        analyzeTraffic({ startMs, endMs, clock, access, recording, rounds, declared, readTimeoutMs, signal: abandon }),
      close,
    }
  } catch (error) {
    await close({ keepsLogs: false })
    throw error
  }
}
