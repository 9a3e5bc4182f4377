/** A name server in a child process, for callers that measure it or need settings of their own. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, openSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { systemRandom } from '../lib/prng.ts'
import { formatProperties } from '../lib/properties.ts'
import { atExit } from '../process/at-exit.ts'
import { HOST } from './cluster-plan.ts'
import { unusedPorts } from './free-ports.ts'
import { OWN_DIST_DIR } from './node-process.ts'

export type Properties = readonly (readonly [key: string, value: string])[]

export interface NamesrvProcess {
  readonly port: number
  /** Undefined once it has exited. */
  readonly pid: () => number | undefined
  readonly close: () => Promise<unknown>
}

/**
 * Starts it on `fixedPort` or a free one, with its files and `namesrv.log` in `dir`. Does not wait until it listens.
 */
export async function startNamesrvProcess(
  dir: string,
  properties: Properties,
  distDir = OWN_DIST_DIR,
  fixedPort?: number,
): Promise<NamesrvProcess> {
  const [port = 0] = fixedPort === undefined ? await unusedPorts(1, systemRandom) : [fixedPort]
  const config = join(dir, 'namesrv.properties')
  const address = { listenPort: String(port), bindAddress: HOST, kvConfigPath: join(dir, 'kv.json') }
  writeFileSync(config, formatProperties([...properties, ...Object.entries(address)]))
  const log = openSync(join(dir, 'namesrv.log'), 'a')
  const child = spawn(process.execPath, [join(distDir, 'cli/main.js'), 'namesrv', '-c', config], {
    stdio: ['ignore', log, log],
  })
  closeSync(log)
  // Unlike the nodes, it has no IPC channel that would tell it when this process exits.
  const kill = (): boolean => child.kill('SIGKILL')
  child.once('exit', atExit(kill))
  return {
    port,
    pid: () => (child.exitCode === null && child.signalCode === null ? child.pid : undefined),
    close: async () => kill() && once(child, 'exit'),
  }
}
