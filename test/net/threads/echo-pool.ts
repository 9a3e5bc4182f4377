/** A pool of `echo-thread.ts` behind a port on loopback. */
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import type { Clock } from '../../../src/lib/clock.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { Arrivals } from '../../../src/net/arrivals.ts'
import { type ListenDeps, nodeSockets, type StreamSocket } from '../../../src/net/sockets.ts'
import { IoThreads } from '../../../src/net/threads/io-threads.ts'
import type { EchoSetup } from './echo-thread.ts'

export interface EchoPoolOptions extends Pick<ListenDeps, 'admits'> {
  readonly count: number
  readonly clock: Clock
  readonly setup?: () => EchoSetup
}

export async function echoPool({ count, clock, setup = () => ({}), admits = () => true }: EchoPoolOptions) {
  /** Why threads were replaced, and after which delay. */
  const replaced: object[] = []
  /** The main thread's open stand-ins. */
  const accepted = new Set<StreamSocket>()
  const clients: Socket[] = []
  const arrivals = new Arrivals(clock)
  const pool = new IoThreads({
    count,
    entry: new URL('echo-thread.ts', import.meta.url),
    setup,
    sockets: nodeSockets,
    certificates: undefined,
    arrivals,
    clock,
    log: { ...silentLog, error: (fields) => void replaced.push(fields) },
  })
  const accept = (socket: StreamSocket): void => void accepted.add(socket.once('close', () => accepted.delete(socket)))
  const listener = await pool.sockets('echo').listen({ host: '127.0.0.1', port: 0, failed() {}, accept, admits })
  return {
    pool,
    replaced,
    accepted,
    port: listener.port,
    connect(this: void): Socket {
      const client = connect(listener.port, '127.0.0.1').on('error', () => {})
      clients.push(client)
      return client.resume()
    },
    async close(): Promise<void> {
      for (const client of clients) client.destroy()
      arrivals.close()
      for (const thread of pool.threads) thread.terminate('the test has ended')
      await Promise.all([listener.close(), pool.stop()])
    },
  }
}

/** Resolves with the echo, or with `closed`. */
export function ask(client: Socket, text = 'ping'): Promise<string> {
  if (client.destroyed) return Promise.resolve('closed')
  client.write(text)
  const echo = once(client, 'data').then(String, () => 'closed')
  return Promise.race([echo, new Promise<string>((resolve) => client.once('close', () => resolve('closed')))])
}
