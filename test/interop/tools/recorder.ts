import { connect, createServer, type Server, type Socket } from 'node:net'
import { decodeFrame, frameSplitter, type CapturedFrame } from '../../../testkit/frames.ts'

export interface Recorded {
  /** The client that was active when the frame was captured. */
  readonly label: string
  readonly kind: 'request' | 'response'
  /** The request code, also for responses. */
  readonly requestCode: number
  readonly frame: CapturedFrame
  readonly bytes: Buffer
}

export interface Recorder {
  label: string
  readonly frames: Recorded[]
  close(): Promise<void>
}

function pass(sockets: Set<Socket>, from: Socket, to: Socket, take: (chunk: Buffer) => void): void {
  sockets.add(from)
  from.on('data', (chunk: Buffer) => {
    to.write(chunk)
    take(chunk)
  })
  from.on('end', () => to.end())
  from.on('error', () => to.destroy())
  from.on('close', () => sockets.delete(from))
}

/** A TCP proxy that records every remoting frame in both directions. */
export async function startRecorder(
  routes: readonly { listen: { host: string; port: number }; to: { host: string; port: number } }[],
): Promise<Recorder> {
  const sockets = new Set<Socket>()
  const recorder = { label: '', frames: [] as Recorded[] }
  const servers: Server[] = []

  const watch = (sent: Map<number, { code: number; label: string }>, received: typeof sent) =>
    frameSplitter((bytes) => {
      const frame = decodeFrame(bytes)
      const response = (frame.flag & 1) === 1
      const request = received.get(frame.opaque)
      const label = response ? (request?.label ?? recorder.label) : recorder.label
      const requestCode = response ? (request?.code ?? -1) : frame.code
      if (!response) sent.set(frame.opaque, { code: frame.code, label })
      recorder.frames.push({ label, kind: response ? 'response' : 'request', requestCode, frame, bytes })
    })

  for (const route of routes) {
    const server = createServer((client) => {
      const upstream = connect(route.to)
      // Both sides send requests, each with its own opaque counter.
      const fromClient = new Map<number, { code: number; label: string }>()
      const fromServer = new Map<number, { code: number; label: string }>()
      pass(sockets, client, upstream, watch(fromClient, fromServer))
      pass(sockets, upstream, client, watch(fromServer, fromClient))
    })
    await new Promise<void>((resolve, reject) => {
      server.once('error', reject)
      server.listen(route.listen, () => resolve())
    })
    servers.push(server)
  }
  return Object.assign(recorder, {
    async close() {
      for (const socket of sockets) socket.destroy()
      await Promise.all(servers.map((server) => new Promise((resolve) => server.close(resolve))))
    },
  })
}
