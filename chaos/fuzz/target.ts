/** The cluster under attack: a name server and three nodes, each in its own process. */
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { ProcessCluster } from '../../src/local-cluster/process-cluster.ts'
import { withYoungGeneration } from '../../src/process/node-environment.ts'
import { distDir } from '../../testkit/paths.ts'

export const admin = { accessKey: 'admin', secretKey: 'the password of the fuzzed cluster' } as const

const SMALL_NODE_BYTES = 2 ** 30

export interface TargetOptions {
  readonly dir: string
  readonly isSecured: boolean
  /** Servers also accept TLS, with a certificate made by `openssl`. */
  readonly hasTls: boolean
  /** Undefined for the default. */
  readonly electionTimeoutMs: number | undefined
  /** Further settings of one node. */
  readonly properties?: (id: string) => Readonly<Record<string, string>>
}

export function startTarget(options: TargetOptions): Promise<ProcessCluster> {
  const { dir, isSecured, hasTls, electionTimeoutMs, properties } = options
  const common = { ...(isSecured ? security(dir) : {}), ...(hasTls ? tls(dir) : {}) }
  const broker = {
    ...common,
    authorizationEnabled: `${isSecured}`,
    ...(electionTimeoutMs !== undefined && {
      raftElectionTimeoutMinMs: `${electionTimeoutMs}`,
      raftElectionTimeoutMaxMs: `${2 * electionTimeoutMs}`,
    }),
  }
  return ProcessCluster.start({
    nodes: 3,
    dir,
    distDir,
    disk: 'plain',
    flush: 'sync',
    replication: 'sync',
    properties: (id) => Object.entries({ ...broker, ...properties?.(id) }),
    namesrvProperties: Object.entries(common),
    // The limits on memory use are those of a small node. A larger one lets its young generation grow further.
    environment: () => ({ NODE_OPTIONS: withYoungGeneration(process.env['NODE_OPTIONS'], SMALL_NODE_BYTES) }),
    startTimeoutMs: 120_000,
  })
}

export const secretFileIn = (dir: string): string => join(dir, 'cluster.secret')

export const termOf = ({ nodes }: ProcessCluster): number => Math.max(...nodes.map(({ status }) => status?.term ?? 0))

/** The names of the processes that have exited. */
export function exitedProcesses({ processes }: ProcessCluster): readonly string[] {
  return processes.filter(({ pid }) => pid === undefined).map(({ id }) => id)
}

/** The peak resident set size of each process since the previous call, in MB. Empty without /proc. */
export function peakRssMb({ processes }: ProcessCluster): readonly (readonly [id: string, mb: number])[] {
  if (process.platform !== 'linux') return []
  return processes.map(({ id, pid }) => {
    const status = pid === undefined ? '' : readFileSync(`/proc/${pid}/status`, 'utf8')
    // This value resets the peak (proc(5)).
    if (pid !== undefined) writeFileSync(`/proc/${pid}/clear_refs`, '5')
    return [id, Math.round((Number(/VmHWM:\s*(\d+)/.exec(status)?.[1] ?? 0) * 1024) / 1e6)]
  })
}

export function security(dir: string): Record<string, string> {
  const clusterSecretFile = secretFileIn(dir)
  writeFileSync(clusterSecretFile, randomBytes(32).toString('hex'), { mode: 0o600 })
  const initAuthenticationUser = JSON.stringify({ username: admin.accessKey, password: admin.secretKey })
  return { clusterSecretFile, authenticationEnabled: 'true', initAuthenticationUser }
}

export function tls(dir: string) {
  const key = join(dir, 'key.pem')
  const certificate = join(dir, 'certificate.pem')
  const request = ['req', '-x509', '-newkey', 'rsa:2048', '-nodes', '-subj', '/CN=fuzz', '-days', '2']
  const names = ['-addext', 'subjectAltName=IP:127.0.0.1,DNS:localhost']
  execFileSync('openssl', [...request, ...names, '-keyout', key, '-out', certificate], { stdio: 'ignore' })
  return { 'tls.server.mode': 'permissive', 'tls.server.keyPath': key, 'tls.server.certPath': certificate }
}
