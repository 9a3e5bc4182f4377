/** Limits the CPU time of processes with cgroups, as `limits.cpu` does in Kubernetes. */
import { existsSync, mkdirSync, rmdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { errorMessage } from '../src/lib/errors.ts'
import { cpuCgroups } from '../src/net/metrics/cpu-limits.ts'

export interface CpuLimit {
  readonly cores: number
  /** A process that has used its share of a period is stopped until the next one. */
  readonly periodMs: number
}

/**
 * Gives each child process a cgroup of its own while `use` runs. They are created at the root of the hierarchy, because
 * a cgroup v2 with processes cannot have children with limits.
 * @throws if cgroups are unavailable or not writable.
 */
export async function withCpuLimit<T>(pids: readonly number[], limit: CpuLimit, use: () => Promise<T>): Promise<T> {
  const cgroups = cpuCgroups()
  const own = cgroups[0]
  const root = cgroups.at(-1)
  if (own === undefined || root === undefined) throw new Error('this machine has no CPU cgroups')
  const directoryOf = (pid: number): string => join(root, `raftmq-bench-${pid}`)
  const periodMicros = limit.periodMs * 1_000
  const quotaMicros = Math.round(limit.cores * periodMicros)
  try {
    for (const pid of pids) {
      const write = (name: string, text: string): void => writeFileSync(join(directoryOf(pid), name), text)
      mkdirSync(directoryOf(pid), { recursive: true })
      if (existsSync(join(root, 'cpu.cfs_quota_us'))) {
        write('cpu.cfs_period_us', String(periodMicros))
        write('cpu.cfs_quota_us', String(quotaMicros))
      } else write('cpu.max', `${quotaMicros} ${periodMicros}`)
      write('cgroup.procs', String(pid))
    }
    return await use()
  } finally {
    for (const pid of pids.filter((one) => existsSync(directoryOf(one)))) {
      if (existsSync(`/proc/${pid}`)) writeFileSync(join(own, 'cgroup.procs'), String(pid))
      rmdirSync(directoryOf(pid))
    }
  }
}

/** Why the limit cannot be applied, or undefined. Tries it on this process, so that a run does not fail late. */
export const cpuLimitObstacle = (limit: CpuLimit): Promise<string | undefined> =>
  withCpuLimit([process.pid], limit, () => Promise.resolve(undefined)).catch(
    (error: unknown) => `it needs root and writable cgroups: ${errorMessage(error)}`,
  )
