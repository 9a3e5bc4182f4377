/**
 * A thin wrapper around `raftmq up` of the built package, whose supervisor restarts nodes that die. To control nodes
 * individually or inject faults, use `ProcessCluster`.
 */
import { type ChildProcess, execFile, spawn, type SpawnOptions } from 'node:child_process'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { promisify } from 'node:util'
import { stop } from './java/jvm.ts'
import { parseJson } from './json.ts'
import { distDir } from './paths.ts'
import { freePorts } from './ports.ts'

const TIMEOUT_MS = 120_000
const STDERR_CHARS = 16_384

/** The built CLI. The environment variable `RAFTMQ_PROGRAM` selects another build. */
export function raftmqProgram(): string {
  const program = process.env['RAFTMQ_PROGRAM'] ?? join(distDir, 'cli/main.js')
  if (!existsSync(program)) throw new Error(`${program} does not exist; run npm run build`)
  return program
}

/** Runs `raftmq ARGS` and returns its standard output. Rejects on a non-zero exit code. */
export async function runRaftmq(args: readonly string[]): Promise<string> {
  return (await promisify(execFile)(process.execPath, [raftmqProgram(), ...args], { timeout: TIMEOUT_MS })).stdout
}

export interface RaftmqProcess {
  readonly child: ChildProcess
  /** The end of its standard error. */
  readonly stderr: () => string
}

/** Runs `raftmq ARGS` in the background as an operator would, for tests of configuration files and variables. */
export function spawnRaftmq(args: readonly string[], env: Readonly<Record<string, string>> = {}): RaftmqProcess {
  const child = spawn(process.execPath, [raftmqProgram(), ...args], {
    env: { ...process.env, ...env },
    stdio: ['ignore', 'ignore', 'pipe'],
  })
  return { child, stderr: followStderr(child) }
}

function followStderr(child: ChildProcess): () => string {
  let text = ''
  child.stderr?.on('data', (chunk: Buffer) => {
    text = (text + chunk.toString()).slice(-STDERR_CHARS)
  })
  return () => text
}

export interface UpOptions {
  readonly dir: string
  /** Broker groups and nodes per group. Default: one group of three. */
  readonly brokers?: number
  readonly nodes?: number
  /** Default: sync. Replication is always sync. */
  readonly flush?: 'sync' | 'async'
  /** Additional lines of every node's `broker.properties`. */
  readonly settings?: readonly string[]
  /** Whether stock clients connect through the group's balancer. Default: they connect to the leader. */
  readonly stableAddress?: boolean
  /** Additional arguments, such as `--mqtt`. */
  readonly args?: readonly string[]
  /** Replaces `child_process.spawn`, for callers that track their child processes. */
  readonly spawn?: (command: string, args: readonly string[], options: SpawnOptions) => ChildProcess
}

export interface UpNode {
  readonly broker: string
  readonly id: string
  readonly pid: number
  readonly address: string
  readonly role: string
}

/** A row of `raftmq status --json`. A node that does not respond has no `pid`. */
export interface NodeStatus extends Partial<UpNode> {
  readonly bytesOnDisk: number | null
}

export interface UpCluster {
  /** The URL of the web console. */
  readonly console: string
  readonly namesrv: string
  readonly groups: readonly { readonly stableAddress?: string }[]
  /** The gRPC endpoints, `host:port;…`. */
  readonly grpc: string
  /** Likewise, with `--mqtt` or `--amqp`. */
  readonly mqtt: string | undefined
  readonly amqp: string | undefined
  /** The nodes at startup. A restarted node has a new `pid`; see `status`. */
  readonly nodes: readonly UpNode[]
  status(): Promise<readonly NodeStatus[]>
  /** The end of the supervisor's standard error. */
  stderr(): string
  stop(): Promise<void>
}

/** Starts a name server and broker nodes on free ports. Resolves when they accept traffic. */
export async function raftmqUp({
  dir,
  flush,
  brokers = 1,
  nodes: size = 3,
  settings = [],
  stableAddress = false,
  args: extra = [],
  spawn: start = spawn,
}: UpOptions): Promise<UpCluster> {
  for (let at = 0; settings.length > 0 && at < brokers * size; at++) {
    const nodeDir = join(dir, `broker-${String.fromCodePoint(0x61 + Math.floor(at / size))}`, `n${at % size}`)
    mkdirSync(nodeDir, { recursive: true })
    writeFileSync(join(nodeDir, 'broker.properties'), `${settings.join('\n')}\n`)
  }
  const ports = [
    '--namesrv-port',
    String(await freePorts(1)),
    '--port',
    String(await freePorts(40 + 100 * (brokers - 1))),
  ]
  const args = [
    raftmqProgram(),
    'up',
    '--json',
    '--dir',
    dir,
    ...ports,
    `--brokers=${brokers}`,
    `--nodes=${size}`,
    ...(stableAddress ? [] : ['--no-stable-address']),
    ...(flush === undefined ? [] : ['--flush', flush]),
    ...extra,
  ]
  const child = start(process.execPath, args, { stdio: ['ignore', 'pipe', 'pipe'] })
  const stderr = followStderr(child)
  const timer = setTimeout(() => void stop(child), TIMEOUT_MS)
  const line = await new Promise<string>((resolve, reject) => {
    if (child.stdout !== null) createInterface({ input: child.stdout }).once('line', resolve)
    child.once('exit', (code) =>
      reject(new Error(`raftmq up exited with code ${code} before it was ready:\n${stderr()}`)),
    )
  }).finally(() => clearTimeout(timer))
  const { namesrv, groups, nodes, console, grpc, mqtt, amqp } =
    parseJson<Pick<UpCluster, 'namesrv' | 'groups' | 'nodes' | 'console' | 'grpc' | 'mqtt' | 'amqp'>>(line)
  return {
    namesrv,
    groups,
    nodes,
    console,
    grpc,
    mqtt,
    amqp,
    status: () => status(namesrv),
    stderr,
    stop: () => stop(child),
  }
}

async function status(namesrv: string): Promise<readonly NodeStatus[]> {
  const stdout = await runRaftmq(['status', '-n', namesrv, '--json']).catch((error: unknown) => {
    // Without a leader the exit code is 1, but the nodes are still listed.
    if (error instanceof Error && 'stdout' in error && error.stdout !== '') return String(error.stdout)
    throw error
  })
  return parseJson<{ nodes: NodeStatus[] }>(stdout).nodes
}
