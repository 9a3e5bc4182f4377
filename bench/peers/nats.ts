/** NATS JetStream, R3 with file storage. Server and load program are built by the Go toolchain. */
import { execFile } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { freePorts } from '../../testkit/ports.ts'
import { eventually } from '../children.ts'
import { checkout } from '../../testkit/paths.ts'
import type { LoadCommand } from '../load/loads.ts'
import type { RunContext, Running } from './contender.ts'
import { acceptsConnections } from './java-server.ts'

const run = promisify(execFile)

const SERVER = 'github.com/nats-io/nats-server/v2@v2.15.4'
const NODES = 3
const WITHIN_MS = 30_000
const EVERY_MS = 50
const OUTPUT_TAIL_CHARS = 8_192
const bin = join(checkout, 'node_modules/.cache/raftmq/bench/nats')
let installed: Promise<string> | undefined
let built: Promise<string> | undefined

/** Builds the server and the load generator. Rejects if Go is missing or a download fails. */
export async function natsLoad(): Promise<LoadCommand> {
  return { command: await (built ??= buildLoad()), args: [] }
}

/** Builds the server. Rejects if Go is missing or the download fails. */
export function natsServer(): Promise<string> {
  return (installed ??= install())
}

async function install(): Promise<string> {
  await run('go', ['version']).catch(() => {
    throw new Error('go is not installed')
  })
  mkdirSync(bin, { recursive: true })
  await run('go', ['install', SERVER], { env: { ...process.env, GOBIN: bin } })
  return join(bin, 'nats-server')
}

async function buildLoad(): Promise<string> {
  await natsServer()
  const load = join(bin, 'load')
  await run('go', ['build', '-o', load, '.'], { cwd: join(checkout, 'bench/nats') })
  return load
}

/**
 * `syncInterval` is JetStream's `sync_interval`, by default two minutes. `settings` returns more configuration for a
 * node.
 */
export async function startNats(
  { dir, children }: RunContext,
  syncInterval: string | undefined,
  settings: (node: number) => string = () => '',
): Promise<Running> {
  const server = await natsServer()
  const first = await freePorts(2 * NODES)
  const client = (n: number): number => first + n
  const route = (n: number): string => `127.0.0.1:${first + NODES + n}`
  let output = ''
  const nodes = Array.from({ length: NODES }, (_, n) => {
    mkdirSync(join(dir, `n${n}`), { recursive: true })
    const file = join(dir, `n${n}`, 'server.conf')
    const routes = Array.from({ length: NODES }, (_, at) => `nats://${route(at)}`).join(', ')
    const sync = syncInterval === undefined ? '' : `, sync_interval: ${syncInterval}`
    const lines = [
      `server_name: n${n}`,
      `listen: 127.0.0.1:${client(n)}`,
      `jetstream { store_dir: ${JSON.stringify(join(dir, `n${n}`))}${sync} }`,
      `cluster { name: bench, listen: ${JSON.stringify(route(n))}, routes: [${routes}] }`,
      settings(n),
    ]
    writeFileSync(file, `${lines.join('\n')}\n`)
    const child = children.start(server, ['-c', file], { stdio: ['ignore', 'ignore', 'pipe'] })
    child.stderr?.on('data', (chunk: Buffer) => {
      output = (output + chunk.toString()).slice(-OUTPUT_TAIL_CHARS)
    })
    return child
  })
  const close = async (): Promise<void> => {
    await Promise.all(nodes.map((child) => children.stop(child)))
  }
  const allListening = async (): Promise<boolean> =>
    (await Promise.all(nodes.map((_, n) => acceptsConnections(client(n))))).every(Boolean)
  // The load generator waits for a JetStream leader when it creates its stream.
  if (!(await eventually(allListening, { withinMs: WITHIN_MS, everyMs: EVERY_MS }))) {
    await close()
    throw new Error(`nats-server did not start: ${output}`)
  }
  return {
    address: nodes.map((_, n) => `nats://127.0.0.1:${client(n)}`).join(','),
    pids: nodes.map(({ pid = 0 }) => pid),
    output: () => output,
    close,
  }
}
