/** The broker groups that `raftmq compare` measures, as real processes with one directory per group. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { Admin } from '../../client/index.ts'
import type { Group, Groups } from './group.ts'
import type { StepKind } from './plan.ts'
import type { Conditions } from './profiles.ts'
import type { ReportedLoss } from './results.ts'
import { type Fault, LAG_MS, type Setup } from './setups.ts'
import { type Clock, sleep } from '../../lib/clock.ts'
import { ProcessCluster, type ProcessClusterOptions } from '../../local-cluster/process-cluster.ts'
import { pollNodes, reportedLosses, type Runtime } from './runtime.ts'
import { readProcFile } from '../../lib/platform.ts'

export interface ComparedGroupsDeps {
  /** A directory that this class owns and removes. */
  readonly dir: string
  readonly conditions: Conditions
  /** The compiled package whose programs are run. Default: the build that contains this module. */
  readonly distDir?: string
  readonly clock: Clock
  readonly signal: AbortSignal
}

export class ComparedGroups implements Groups {
  readonly #deps: ComparedGroupsDeps
  readonly #open = new Set<Promise<ComparedGroup>>()
  #count = 0

  constructor(deps: ComparedGroupsDeps) {
    this.#deps = deps
    this.#clear()
  }

  async start(setup: Setup, kind: StepKind): Promise<Group> {
    const { dir, conditions, clock, signal, ...build } = this.#deps
    this.#count += 1
    const directory = join(dir, String(this.#count))
    const starting = ProcessCluster.start({
      ...setup,
      ...build,
      ...machineFor(conditions, kind),
      dir: directory,
      signal,
    }).then((cluster) => new ComparedGroup(cluster, { directory, conditions, clock, signal }))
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

/** Wraps only what a step needs, because the wrappers cost CPU time. */
function machineFor(
  { rttMs, fsyncMs }: Conditions,
  kind: StepKind,
): Pick<ProcessClusterOptions, 'disk' | 'baseFaults'> {
  return {
    disk: kind === 'power' ? 'write-back' : fsyncMs > 0 ? 'faulty' : 'plain',
    baseFaults: {
      network: rttMs > 0 || kind === 'lag' ? { peerDelays: { receiveMs: rttMs / 2, sendMs: 0 } } : {},
      disk: fsyncMs > 0 ? [{ on: 'sync', delayMs: fsyncMs }] : [],
    },
  }
}

interface GroupDeps {
  readonly conditions: Conditions
  readonly directory: string
  readonly clock: Clock
  readonly signal: AbortSignal
}

class ComparedGroup implements Group {
  readonly access: Group['access']
  readonly topic = 'compare'
  readonly signal: AbortSignal
  readonly #cluster: ProcessCluster
  readonly #deps: GroupDeps
  readonly #admin: Admin
  #closed: Promise<void> | undefined

  constructor(cluster: ProcessCluster, deps: GroupDeps) {
    this.#cluster = cluster
    this.#deps = deps
    this.access = { namesrv: cluster.namesrv }
    this.signal = deps.signal
    this.#admin = new Admin({ namesrv: cluster.namesrv, clock: deps.clock })
  }

  /** Resolves when the mode is committed, until which a group uses sync flush and sync replication, and the topic exists. */
  async prepare({ flush, replication }: Setup): Promise<void> {
    await this.#pollLeader((runtime) => {
      const isSet = runtime.get('raftmq.mode.flush') === flush && runtime.get('raftmq.mode.replication') === replication
      return isSet ? true : undefined
    })
    await this.#admin.createTopic({ topic: this.topic, queues: 4 })
  }

  async bytesWritten(): Promise<{ readonly bytes: number; readonly from: 'system' | 'logs' }> {
    const counted = this.#cluster.nodes.map(({ pid }) => (pid === undefined ? undefined : writtenBy(pid)))
    const bytes = counted.reduce<number>((sum, one) => sum + (one ?? 0), 0)
    // The counter needs Linux and stays at zero on tmpfs; fall back to the log sizes.
    if (bytes > 0 && !counted.includes(undefined)) return { bytes, from: 'system' }
    const nodes = await this.#admin.nodes()
    const ends = nodes.map(({ runtime }) => Number(runtime?.get('raftmq.endOffset') ?? 0))
    return { bytes: ends.reduce((sum, end) => sum + end, 0), from: 'logs' }
  }

  async faultTargets(fault: Fault): Promise<{ kill(): Promise<void>; restart(): void }> {
    const { conditions, clock, signal } = this.#deps
    const nodes = fault === 'power' ? this.#cluster.nodes : [await this.#cluster.waitForLeader()]
    if (fault === 'lag') {
      await nodes[0]?.setFaults({ network: { peerDelays: { receiveMs: conditions.rttMs / 2, sendMs: LAG_MS } } })
      await sleep(clock, 3 * LAG_MS, signal)
    }
    return {
      async kill() {
        await Promise.all(nodes.map((node) => node.kill()))
      },
      restart() {
        for (const node of nodes) node.start()
      },
    }
  }

  waitUntilReady(): Promise<void> {
    return this.#cluster.waitUntilServing()
  }

  losses(): Promise<readonly ReportedLoss[]> {
    return this.#pollLeader(reportedLosses)
  }

  /** Idempotent. */
  close(): Promise<void> {
    this.#closed ??= this.#end()
    return this.#closed
  }

  async #end(): Promise<void> {
    this.#admin.close()
    await this.#cluster.kill()
    removeDirectory(this.#deps.directory)
  }

  #pollLeader<T>(read: (runtime: Runtime) => T | undefined): Promise<T> {
    return pollNodes({ ...this.#deps, admin: this.#admin }, (leader) => read(leader))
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
