/** The cluster under attack: a name server and three nodes, each a process, and what is observed of them from outside. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { closeSync, openSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { HOST, planCluster } from '../../src/cluster/cluster-plan.ts'
import { FaultyNode } from '../../src/tools/experiments/faulty-node.ts'
import { unusedPorts } from '../../src/cluster/free-ports.ts'
import { isServing } from '../../src/cluster/readiness.ts'
import { sleep, systemClock } from '../../src/lib/clock.ts'
import { systemRandom } from '../../src/lib/prng.ts'
import { formatProperties } from '../../src/lib/properties.ts'

export const admin = { accessKey: 'admin', secretKey: 'the password of the fuzzed cluster' } as const

export interface TargetOptions {
  readonly dir: string
  readonly isSecured: boolean
  /** Servers also accept TLS, with a certificate made by `openssl`. */
  readonly hasTls: boolean
  readonly electionTimeoutMs: number
}

const cli = fileURLToPath(new URL('../../../dist/cli/main.js', import.meta.url))
const READY_WITHIN_MS = 120_000

export class Target {
  readonly nodes: readonly FaultyNode[]
  readonly namesrvPort: number
  readonly #namesrv: ChildProcess

  private constructor(nodes: readonly FaultyNode[], namesrv: ChildProcess, namesrvPort: number) {
    this.nodes = nodes
    this.#namesrv = namesrv
    this.namesrvPort = namesrvPort
  }

  static async start({ dir, isSecured, hasTls, electionTimeoutMs }: TargetOptions): Promise<Target> {
    const [namesrvPort = 0, ...ports] = await unusedPorts(7, systemRandom)
    const common = { ...(isSecured ? security(dir) : {}), ...(hasTls ? tls(dir) : {}) }
    const config = join(dir, 'namesrv.properties')
    const own = { listenPort: `${namesrvPort}`, bindAddress: HOST, kvConfigPath: join(dir, 'kv.json') }
    writeFileSync(config, formatProperties(Object.entries({ ...common, ...own })))
    const log = openSync(join(dir, 'namesrv.log'), 'a')
    const namesrv = spawn(process.execPath, [cli, 'namesrv', '-c', config], { stdio: ['ignore', log, log] })
    closeSync(log)
    process.once('exit', () => namesrv.kill('SIGKILL'))
    const plans = planCluster({
      nodes: 3,
      brokers: 1,
      dir,
      flush: 'sync',
      replication: 'sync',
      clusterName: 'DefaultCluster',
      ports: (_, node) => ({ client: ports[node * 2] ?? 0, peer: ports[node * 2 + 1] ?? 0 }),
    })
    const settings = {
      ...common,
      authorizationEnabled: `${isSecured}`,
      raftElectionTimeoutMinMs: `${electionTimeoutMs}`,
      raftElectionTimeoutMaxMs: `${2 * electionTimeoutMs}`,
    }
    const nodes = plans.map((plan) => {
      const properties = new Map([...plan.properties, ...Object.entries(settings)])
      return new FaultyNode({ ...plan, properties }, { namesrv: `${HOST}:${namesrvPort}`, disk: 'breakable' })
    })
    for (const node of nodes) node.start()
    const target = new Target(nodes, namesrv, namesrvPort)
    const endMs = systemClock.monotonicMs() + READY_WITHIN_MS
    while (!isServing(nodes)) {
      if (systemClock.monotonicMs() > endMs || target.crashed.length > 0) {
        await target.stop()
        throw new Error(`the cluster did not start: see the logs in ${dir}`)
      }
      await sleep(systemClock, 50)
    }
    return target
  }

  get term(): number {
    return Math.max(...this.nodes.map(({ status }) => status?.term ?? 0))
  }

  /** Names of the processes that have exited. */
  get crashed(): readonly string[] {
    return this.#processes.filter(({ pid }) => pid === undefined).map(({ id }) => id)
  }

  /** The highest resident set size of each process so far, in MB. Empty where there is no /proc. */
  get peakRssMb(): ReadonlyMap<string, number> {
    const peaks = new Map<string, number>()
    if (process.platform !== 'linux') return peaks
    for (const { id, pid } of this.#processes) {
      const status = pid === undefined ? '' : readFileSync(`/proc/${pid}/status`, 'utf8')
      peaks.set(id, Math.round((Number(/VmHWM:\s*(\d+)/.exec(status)?.[1] ?? 0) * 1024) / 1e6))
    }
    return peaks
  }

  async stop(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.kill()))
    if (this.#namesrv.kill('SIGKILL')) await once(this.#namesrv, 'exit')
  }

  get #processes(): readonly { readonly id: string; readonly pid: number | undefined }[] {
    const { exitCode, signalCode, pid } = this.#namesrv
    return [{ id: 'namesrv', pid: exitCode === null && signalCode === null ? pid : undefined }, ...this.nodes]
  }
}

function security(dir: string): Record<string, string> {
  const clusterSecretFile = join(dir, 'cluster.secret')
  writeFileSync(clusterSecretFile, randomBytes(32).toString('hex'), { mode: 0o600 })
  const initAuthenticationUser = JSON.stringify({ username: admin.accessKey, password: admin.secretKey })
  return { clusterSecretFile, authenticationEnabled: 'true', initAuthenticationUser }
}

function tls(dir: string): Record<string, string> {
  const [key, certificate] = [join(dir, 'key.pem'), join(dir, 'certificate.pem')]
  const request = ['req', '-x509', '-newkey', 'rsa:2048', '-nodes', '-subj', '/CN=fuzz', '-days', '2']
  execFileSync('openssl', [...request, '-keyout', key, '-out', certificate], { stdio: 'ignore' })
  return { 'tls.server.mode': 'permissive', 'tls.server.keyPath': key, 'tls.server.certPath': certificate }
}
