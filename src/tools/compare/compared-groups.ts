/** The broker groups that `raftmq compare` measures, as real processes with one directory per group. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { readNodes } from '../../client/admin/base/node-statuses.ts'
import { Admin, setGroupMode } from '../../client/index.ts'
import { ProcessFaults } from '../../local-cluster/process-faults.ts'
import { processTarget } from '../faults/local.ts'
import { type RoundsResult, runRounds } from '../faults/rounds.ts'
import { retryUntilSuccess } from '../load/retry-until.ts'
import type { Group, Groups, StepRounds } from './group.ts'
import { type Conditions, delayFaults } from '../../local-cluster/faults/delays.ts'
import type { Setup } from './setups.ts'
import type { Clock } from '../../lib/clock.ts'
import { ProcessCluster } from '../../local-cluster/process-cluster.ts'
import { untilMode } from './poll-nodes.ts'
import { readProcFile } from '../../lib/platform.ts'

export interface ComparedGroupsDeps {
  /** A directory that this class owns and removes. */
  readonly dir: string
  readonly conditions: Conditions
  /** The compiled package whose programs are run. Default: the build that contains this module. */
  readonly distDir?: string
  readonly clock: Clock
}

export class ComparedGroups implements Groups {
  readonly #deps: ComparedGroupsDeps
  readonly #open = new Set<Promise<ComparedGroup>>()
  #count = 0

  constructor(deps: ComparedGroupsDeps) {
    this.#deps = deps
    this.#clear()
  }

  async start(setup: Setup, signal: AbortSignal): Promise<Group> {
    const { dir, conditions, clock, ...build } = this.#deps
    this.#count += 1
    const directory = join(dir, String(this.#count))
    const starting = ProcessCluster.start({
      ...setup,
      ...build,
      baseFaults: delayFaults(conditions),
      dir: directory,
      signal,
    }).then((cluster) => new ComparedGroup(cluster, { directory, clock, signal }))
    this.#open.add(starting)
    const group = await starting
    await group.prepare(setup)
    return group
  }

  /** Kills the remaining groups and removes the directory. */
  async close(): Promise<void> {
    await Promise.all([...this.#open].map((starting) => starting.then((group) => group.close()).catch(() => undefined)))
    this.#clear()
  }

  #clear(): void {
    removeDirectory(this.#deps.dir)
  }
}

interface GroupDeps {
  readonly directory: string
  readonly clock: Clock
  readonly signal: AbortSignal
}

class ComparedGroup implements Group {
  readonly access: Group['access']
  readonly broker: string
  readonly topic = 'compare'
  readonly signal: AbortSignal
  readonly #cluster: ProcessCluster
  readonly #deps: GroupDeps
  readonly #admin: Admin
  readonly #faults: ProcessFaults
  #closed: Promise<void> | undefined

  constructor(cluster: ProcessCluster, deps: GroupDeps) {
    this.#cluster = cluster
    this.#deps = deps
    this.access = { namesrv: cluster.namesrv }
    this.broker = cluster.nodes[0]?.plan.broker ?? ''
    this.signal = deps.signal
    this.#faults = new ProcessFaults({ ...deps, nodes: cluster.nodes, start: (node) => node.start(), print() {} })
    this.#admin = new Admin({ namesrv: cluster.namesrv, clock: deps.clock })
  }

  async prepare(setup: Setup): Promise<void> {
    await untilMode({ ...this.#deps, admin: this.#admin }, setup)
    await this.#admin.createTopic({ topic: this.topic, queues: 4 })
  }

  switchTo({ flush, replication }: Setup): Promise<void> {
    const change = (): Promise<void> => setGroupMode(this.#admin, this.broker, { flush, replication })
    return retryUntilSuccess(this.#deps.clock, change, this.signal)
  }

  async bytesWritten(): Promise<{ readonly bytes: number; readonly from: 'system' | 'logs' }> {
    const counted = this.#cluster.nodes.map(({ pid }) => (pid === undefined ? undefined : writtenBy(pid)))
    const bytes = counted.reduce<number>((sum, one) => sum + (one ?? 0), 0)
    // The counter needs Linux and stays at zero on tmpfs; fall back to the log sizes.
    if (bytes > 0 && !counted.includes(undefined)) return { bytes, from: 'system' }
    const nodes = await readNodes(this.#admin)
    const ends = nodes.map(({ status }) => status?.endOffset ?? 0)
    return { bytes: ends.reduce((sum, end) => sum + end, 0), from: 'logs' }
  }

  runRounds(rounds: StepRounds): Promise<RoundsResult> {
    const { access, broker } = this
    const { nodes } = this.#cluster
    return runRounds({
      ...this.#deps,
      ...rounds,
      access,
      plan: { broker, size: nodes.length },
      target: processTarget({ nodes, faults: this.#faults }),
      healsAtOnce: nodes.length < 3,
    })
  }

  /** Idempotent. */
  close(): Promise<void> {
    this.#closed ??= this.#end()
    return this.#closed
  }

  async #end(): Promise<void> {
    this.#admin.close()
    this.#faults.close()
    await this.#cluster.kill()
    removeDirectory(this.#deps.directory)
  }
}

/** Bytes that the process has written to storage. Linux only. */
function writtenBy(pid: number): number | undefined {
  const line = /^write_bytes: (\d+)$/m.exec(readProcFile(`${pid}/io`) ?? '')
  return line === null ? undefined : Number(line[1])
}

function removeDirectory(directory: string): void {
  rmSync(directory, { recursive: true, force: true, maxRetries: 20, retryDelay: 100 })
}
