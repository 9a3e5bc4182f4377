/** Starts the Toxiproxy server that `npm run tools -- toxiproxy` installs. */
import { spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { sleep, systemClock } from '../src/lib/clock.ts'
import { checkout } from '../testkit/paths.ts'

export interface ToxiproxyServer {
  readonly url: string
  stop(): Promise<void>
}

const SERVER = join(checkout, `node_modules/.toxiproxy/server${process.platform === 'win32' ? '.exe' : ''}`)
const NOT_INSTALLED = 'Toxiproxy is not installed: install Go, then run npm run tools -- toxiproxy'
const START_WITHIN_MS = 30_000

/** The reason to skip whatever needs Toxiproxy, or undefined if it is installed. */
export function toxiproxySkipReason(): string | undefined {
  return existsSync(SERVER) ? undefined : NOT_INSTALLED
}

export async function startToxiproxy(): Promise<ToxiproxyServer> {
  if (!existsSync(SERVER)) throw new Error(NOT_INSTALLED)
  const port = await freePort()
  const child = spawn(SERVER, ['-host', '127.0.0.1', '-port', String(port)], { stdio: 'ignore' })
  const exit = new Promise((resolve) => child.once('exit', resolve))
  const url = `http://127.0.0.1:${port}`
  const endMs = systemClock.monotonicMs() + START_WITHIN_MS
  while (!(await responses(url))) {
    if (systemClock.monotonicMs() > endMs) {
      child.kill('SIGKILL')
      throw new Error(`${SERVER} did not start within ${START_WITHIN_MS} ms`)
    }
    await sleep(systemClock, 20)
  }
  return {
    url,
    async stop() {
      child.kill('SIGTERM')
      await exit
    },
  }
}

async function responses(url: string): Promise<boolean> {
  try {
    return (await fetch(`${url}/version`)).ok
  } catch {
    return false
  }
}

export function freePort(): Promise<number> {
  return new Promise((resolve, reject) => {
    const server = createServer()
    server.once('error', reject)
    server.listen(0, '127.0.0.1', () => {
      const address = server.address()
      server.close(() => resolve(typeof address === 'object' && address !== null ? address.port : 0))
    })
  })
}
