/** Starts RocketMQ and Kafka servers with a fixed heap size. */
import type { ChildProcess } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { classPath, type Release } from '../../testkit/java/maven.ts'
import { eventually } from '../children.ts'
import type { RunContext } from './contender.ts'

/** Java encapsulates these packages; RocketMQ's launch scripts open them in the same way. */
export const OPENS = [
  'java.base/java.nio',
  'java.base/sun.nio.ch',
  'java.base/java.lang',
  'java.base/java.util',
].flatMap((name) => ['--add-opens', `${name}=ALL-UNNAMED`])
export const QUIET_SLF4J = '-Dorg.slf4j.simpleLogger.defaultLogLevel=error'
const OUTPUT_TAIL_CHARS = 8_192
const WITHIN_MS = 180_000
const EVERY_MS = 100

export interface JavaServer {
  readonly child: ChildProcess
  output(): string
}

/** Runs `main` with these properties in a file, using `dir/name` as its home directory. */
export async function startJavaServer(
  { dir, children, environment }: RunContext,
  server: {
    readonly name: string
    readonly main: string
    /** Default: RocketMQ. */
    readonly release?: Release
    /** Default: `-c FILE`. */
    readonly args?: (file: string) => readonly string[]
    readonly heapMegabytes: number
    readonly properties: Readonly<Record<string, string | number>>
  },
): Promise<JavaServer> {
  const { name, main, heapMegabytes, properties, release = 'server-5.5' } = server
  const home = join(dir, name)
  mkdirSync(join(home, 'conf'), { recursive: true })
  const file = join(home, 'server.properties')
  writeFileSync(
    file,
    Object.entries(properties)
      .map((pair) => `${pair.join('=')}\n`)
      .join(''),
  )
  const heap = [`-Xms${heapMegabytes}m`, `-Xmx${heapMegabytes}m`, '-XX:+UseG1GC']
  const jvm = [...heap, ...OPENS, QUIET_SLF4J, `-Duser.home=${home}`, '-cp', await classPath(release)]
  const args = [...jvm, main, ...(server.args?.(file) ?? ['-c', file])]
  const child = children.start('java', args, {
    cwd: home,
    env: { ...process.env, ...environment, ROCKETMQ_HOME: home, RMQ_PROXY_HOME: home, NAMESRV_ADDR: '' },
    stdio: ['ignore', 'pipe', 'pipe'],
  })
  let output = ''
  for (const stream of [child.stdout, child.stderr]) {
    stream?.on('data', (chunk: Buffer) => {
      // Drop Logback's status lines, which contain `|-`.
      output = (output + chunk.toString()).slice(-OUTPUT_TAIL_CHARS).replaceAll(/^.*\|-.*\n/gm, '')
    })
  }
  return { child, output: () => output }
}

/** Resolves when `isReady` returns true. Rejects with the servers' output if one exits or the timeout expires. */
export async function waitUntilReady(servers: readonly JavaServer[], isReady: () => Promise<boolean>): Promise<void> {
  const ended = (): boolean => servers.some(({ child }) => child.exitCode !== null)
  const isDone = async (): Promise<boolean> => ended() || (await isReady())
  const isInTime = await eventually(isDone, { withinMs: WITHIN_MS, everyMs: EVERY_MS })
  if (isInTime && !ended()) return
  throw new Error(
    `the servers did not start within ${WITHIN_MS / 1_000} s: ${servers.map((server) => server.output()).join('\n')}`,
  )
}

export function signalAll(servers: readonly JavaServer[], signal: NodeJS.Signals): void {
  for (const { child } of servers) child.kill(signal)
}

/** An orderly shutdown would wait for servers that are stopping too, and the data is not needed again. */
export async function killAll({ children }: RunContext, servers: readonly JavaServer[]): Promise<void> {
  signalAll(servers, 'SIGKILL')
  await Promise.all(servers.map(({ child }) => children.stop(child)))
}

export function acceptsConnections(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ host: '127.0.0.1', port })
    socket.once('connect', () => resolve(true)).once('error', () => resolve(false))
    socket.once('connect', () => socket.destroy())
  })
}
