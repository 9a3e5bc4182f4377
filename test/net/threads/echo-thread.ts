/** What the threads of `pool.test.ts` run. A client's first byte is a command, and anything else is echoed. */
import { pbkdf2Sync } from 'node:crypto'
import { mainThread } from '../../../src/net/threads/main-thread.ts'

export interface EchoSetup {
  readonly atStart?: 'throws' | 'hangs'
  readonly ignoresStop?: boolean
}

const hang = (): unknown => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)

const commands: Readonly<Record<string, () => unknown>> = {
  c: () => {
    throw new Error('a bug')
  },
  h: hang,
  // Terminating a thread does not interrupt this.
  n: () => pbkdf2Sync('', '', 2_000_000, 32, 'sha256'),
  m: () => {
    for (const kept = []; ;) kept.push(Array.from({ length: 10_000 }, () => ({})))
  },
}

const main = mainThread<EchoSetup>()
if (main !== undefined) {
  const { atStart, ignoresStop } = main.setup
  if (atStart === 'throws') throw new Error('a broken module')
  if (atStart === 'hangs') hang()
  await main.sockets('echo').listen({
    host: '',
    port: 0,
    failed() {},
    accept(socket) {
      main.opened(socket, () => socket.destroy())
      socket.on('data', (chunk: Buffer) => {
        socket.write(chunk)
        commands[chunk.toString()]?.()
      })
    },
  })
  main.serve({
    isMemoryTight: false,
    isBusy: false,
    close: () => (ignoresStop === true ? new Promise(() => {}) : Promise.resolve()),
  })
}
