/** MQTT over WebSocket (MQTT 5 §6), on the port of plain MQTT. Loaded when the first HTTP request arrives. */
import type { Duplex } from 'node:stream'
import { type WebSocket, WebSocketServer } from 'ws'

export type Upgrade = (socket: Duplex, opened: (webSocket: WebSocket) => void) => void

/** The caller owns the socket: it applies the timeout and closes it. */
export async function webSocketUpgrade(messageBytesMax: number): Promise<Upgrade> {
  const { createServer } = await import('node:http')
  const waiting = new WeakMap<Duplex, (webSocket: WebSocket) => void>()
  const webSockets = new WebSocketServer({
    noServer: true,
    clientTracking: false,
    maxPayload: messageBytesMax,
    handleProtocols: (offered) => ['mqtt', 'mqttv3.1'].find((name) => offered.has(name)) ?? false,
  })
  const server = createServer((_request, response) => {
    response
      .writeHead(426, { upgrade: 'websocket', connection: 'close' })
      .end('This port serves MQTT over WebSocket.\n')
  }).on('upgrade', (request, socket, head) => {
    webSockets.handleUpgrade(request, socket, head, (webSocket) => waiting.get(socket)?.(webSocket))
  })
  return (socket, opened) => {
    waiting.set(socket, opened)
    server.emit('connection', socket)
    socket.resume()
  }
}
