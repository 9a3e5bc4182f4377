/**
 * The client connections of the floor. With threads it shows the least that a hand-over costs: they only move bytes
 * between their sockets and shared memory, once for each read and write, and the main thread's work stays the same.
 */
import { createServer, type Socket } from 'node:net'
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads'
import { present } from '../../src/lib/assert.ts'
import { systemClock as clock } from '../../src/lib/clock.ts'
import { Channel, channelEnds, notice } from '../../src/net/threads/channel.ts'

export type Write = (pieces: readonly Buffer[]) => void
/** Returns the receiver of the connection's input. */
export type Accept = (write: Write) => (chunk: Buffer) => void

const BYTES = notice<[connection: number]>('bytes')

function attach(socket: Socket, accept: Accept): void {
  const receive = accept((pieces) => {
    socket.cork()
    for (const piece of pieces) socket.write(piece)
    socket.uncork()
  })
  socket.on('data', receive).on('error', () => socket.destroy())
  socket.resume()
}

/** Returns a function that moves a socket to the thread. */
function startThread(accept: Accept): (socket: Socket) => void {
  const [end, otherEnd] = channelEnds()
  const worker = new Worker(import.meta.filename, { workerData: otherEnd })
  const channel = new Channel({ end, wakeOther: () => worker.postMessage(0, []), clock })
  const receivers: ReturnType<Accept>[] = []
  worker.on('message', () => channel.wake())
  channel.on(BYTES, ([id], chunk) => receivers[id]?.(chunk))
  return (socket) => {
    const id = receivers.length
    receivers.push(accept((pieces) => channel.send(BYTES, [id], pieces)))
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the types of Node.js do not list it yet
    worker.postMessage(socket, [socket as never])
  }
}

export function listen(port: number, threads: number, accept: Accept): void {
  const takers = Array.from({ length: threads }, () => startThread(accept))
  let count = 0
  const server = createServer({ noDelay: true, pauseOnConnect: true }, (socket) => {
    if (threads === 0) attach(socket, accept)
    else takers[count++ % threads]?.(socket)
  })
  server.listen(port, '127.0.0.1', () => console.log('ready'))
}

if (!isMainThread) {
  const parent = present(parentPort, 'the main thread')
  const channel = new Channel({ end: workerData, wakeOther: () => parent.postMessage(0, []), clock })
  const writes: Write[] = []
  channel.on(BYTES, ([id], bytes) => writes[id]?.([bytes]))
  parent.on('message', (socket: Socket | 0) => {
    if (socket === 0) return channel.wake()
    attach(socket, (write) => {
      const id = writes.push(write) - 1
      return (chunk) => channel.send(BYTES, [id], [chunk])
    })
  })
}
