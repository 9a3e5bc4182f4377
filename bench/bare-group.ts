/** Three processes that pass bytes on and write them down (`load/bare-node.ts`), and the programs that stand in for a broker. */
import type { ChildProcess } from 'node:child_process'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import type { Children } from './children.ts'
import type { Bench } from './scenario.ts'

const WARM_MS = 3_000
const RUN_MS = 8_000

export interface Started {
  readonly child: ChildProcess
  /** The first line that it printed. */
  readonly said: string
}

/** Starts a program of `load/`. Resolves with its first line, and rejects if it ends without one. */
export async function startProgram(
  children: Children,
  name: 'bare-node' | 'null-broker',
  args: readonly string[],
): Promise<Started> {
  const program = fileURLToPath(new URL(`load/${name}.js`, import.meta.url))
  const child = children.start(process.execPath, [program, ...args], { stdio: ['ignore', 'pipe', 'inherit'] })
  if (child.stdout !== null) for await (const said of createInterface({ input: child.stdout })) return { child, said }
  throw new Error(`${name} ended before it said anything`)
}

/** `count` connections to `server`, which has said its port, with one request in flight each. */
export async function runBareClients(
  { children, isQuick }: Pick<Bench, 'children' | 'isQuick'>,
  server: Started,
  count: number,
): Promise<{ readonly perSecond: number; readonly p50Ms: number }> {
  const [warmMs, runMs] = isQuick ? [300, 700] : [WARM_MS, RUN_MS]
  const load = await startProgram(children, 'bare-node', [
    'clients',
    server.said,
    ...[count, warmMs, runMs].map(String),
  ])
  const { perSecond = Number.NaN, p50Ms = Number.NaN }: Record<string, number> = JSON.parse(load.said)
  return { perSecond, p50Ms }
}

/** Each has said its port. Their files are made in `dir`. */
export async function startBareGroup(
  children: Children,
  dir: string,
  flush: 'sync' | 'async',
): Promise<{ readonly leader: Started; readonly followers: readonly Started[] }> {
  const followers = await Promise.all(
    ['f1', 'f2'].map((name) => startProgram(children, 'bare-node', ['follower', flush, join(dir, name)])),
  )
  const ports = followers.map(({ said }) => said)
  return {
    followers,
    leader: await startProgram(children, 'bare-node', ['leader', flush, join(dir, 'leader'), ...ports]),
  }
}
