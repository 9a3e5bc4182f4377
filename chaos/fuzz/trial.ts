/** Runs attacks on a live cluster and reports the results. The fuzzer and the abuse suite share it. */
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { HOST } from '../../src/local-cluster/cluster-plan.ts'
import { sleep, systemClock } from '../../src/lib/clock.ts'
import { errorMessage } from '../../src/lib/errors.ts'
import type { ProcessCluster } from '../../src/local-cluster/process-cluster.ts'
import type { HonestClients } from './honest-clients.ts'
import { exitedProcesses, peakRssMb, termOf } from './target.ts'

export class Trial {
  /** Holds the logs and data of the cluster. */
  readonly dir: string
  readonly #seed: number
  #passed = 0
  #failed = 0

  constructor(name: string, seed: number) {
    this.dir = mkdtempSync(join(tmpdir(), `raftmq-${name}-`))
    this.#seed = seed
    console.log(`seed ${seed}`)
  }

  /** Prints the summary that `run` resolves with, or its error. */
  async step(name: string, run: () => Promise<string>): Promise<void> {
    const startMs = systemClock.monotonicMs()
    const took = (): string => `${Math.round((systemClock.monotonicMs() - startMs) / 1_000)} s`
    try {
      console.log(`ok   ${name}: ${await run()} (${took()})`)
      this.#passed++
    } catch (error) {
      console.log(`FAILED ${name} (--seed ${this.#seed}): ${errorMessage(error)} (${took()})`)
      this.#failed++
    }
  }

  /** Prints the errors that the servers logged, because CI does not keep their files. */
  printErrors(): void {
    for (const file of readdirSync(this.dir, { recursive: true, encoding: 'utf8' })) {
      if (!/(node|namesrv)\.log$/.test(file)) continue
      const lines = readFileSync(join(this.dir, file), 'utf8').split('\n')
      for (const line of lines.filter((text) => !/^$|"level":[1-4]0/.test(text)).slice(-10)) {
        console.log(`${file}: ${line}`)
      }
    }
  }

  /** Prints the totals and returns the exit code. */
  finish(keepsFiles: boolean): number {
    if (this.#failed > 0 || keepsFiles) console.log(`kept: ${this.dir}`)
    else rmSync(this.dir, { recursive: true, force: true })
    console.log(`${this.#passed} passed, ${this.#failed} failed, 0 skipped`)
    return this.#failed === 0 ? 0 : 1
  }
}

export interface Conditions {
  readonly target: ProcessCluster
  readonly clients: HonestClients
  /** The attack is signaled to stop after this time, but not before the honest clients have been served. */
  readonly durationMs: number
  /** Undefined for an administrator's attack, which may also cause elections. */
  readonly rssMbMax: number | undefined
}

/**
 * Rejects if the attack rejects, or if a process exits, a limit is exceeded or honest clients are not served during it.
 */
export async function withstand(
  attack: (signal: AbortSignal) => Promise<string>,
  { target, clients, durationMs, rssMbMax }: Conditions,
): Promise<string> {
  const term = termOf(target)
  const { acknowledged, failedSends } = clients
  const end = new AbortController()
  const attacking = attack(end.signal)
  // It is awaited below, possibly long after it has failed.
  attacking.catch(() => {})
  const served = sleep(systemClock, Math.min(durationMs / 4, 500)).then(async () => {
    const leader = target.leader ?? target.nodes[0]
    const attempts = await clients.sendLarge(`${HOST}:${leader?.plan.ports.client}`)
    await clients.progress()
    return attempts
  })
  const crash = Promise.race(target.nodes.map(({ ended }) => ended))
  await Promise.race([Promise.allSettled([served, sleep(systemClock, durationMs)]), crash])
  end.abort()
  await Promise.allSettled([attacking])
  const checkAlive = (): void => {
    if (exitedProcesses(target).length > 0) throw new Error(`exited: ${exitedProcesses(target).join(', ')}`)
  }
  checkAlive()
  const summary = await attacking
  const attempts = await served
  await clients.progress()
  checkAlive()
  if (rssMbMax !== undefined && termOf(target) !== term) {
    throw new Error(`the term rose from ${term} to ${termOf(target)}`)
  }
  const sends = `${clients.acknowledged - acknowledged} sends acknowledged, ${clients.failedSends - failedSends} failed`
  return `${summary}; ${sends}; 4 MB sent at attempt ${attempts}; ${checkMemory(target, rssMbMax)}`
}

/** Describes the peak memory use of each process, and throws if one has exceeded `rssMbMax`. */
export function checkMemory(target: ProcessCluster, rssMbMax = Infinity): string {
  const peaks = peakRssMb(target)
  const memory = `peak RSS ${peaks.map(([id, mb]) => `${id} ${mb}`).join(', ')} MB`
  if (peaks.some(([, mb]) => mb > rssMbMax)) throw new Error(`${memory}, more than ${rssMbMax}`)
  return memory
}
