/** Dispatches requests on inbound service connections to one handler per method. */
import { errorMessage } from '../../../lib/errors.ts'
import { isCount, isObject, isString } from '../../../lib/guards.ts'
import { peerErrors } from './peer-errors.ts'
import type { PeerSocket } from './peer-socket.ts'
import { PeerFrameKind, type PeerFrame } from './peer-wire.ts'

/** Handles a peer's service request. A rejection reaches the peer as `PEER_FAILED` with the same message. */
export type ServiceHandler = (
  from: string,
  meta: unknown,
  payload: Buffer,
  /** The connection on which the response will be sent. */
  link?: Pick<PeerSocket, 'isClosed' | 'inputWait'>,
) => Promise<{ readonly meta: unknown; readonly payload?: readonly Uint8Array[] }>

export class ServiceHandlers {
  readonly #handlers = new Map<string, ServiceHandler>()

  register(method: string, handler: ServiceHandler): void {
    this.#handlers.set(method, handler)
  }

  /** Handles a request from `from` and responds over `socket`. Never rejects. */
  async respond(socket: PeerSocket, from: string, frame: PeerFrame): Promise<void> {
    const { id, method, meta } = isObject(frame.meta) ? frame.meta : {}
    const isOneway = frame.kind === PeerFrameKind.oneway
    if (!isString(method) || !(isOneway || (frame.kind === PeerFrameKind.request && isCount(id)))) return socket.close()
    try {
      const handler = this.#handlers.get(method)
      if (handler === undefined) throw peerErrors.create('PEER_FAILED', `unknown peer method ${method}`)
      const response = await handler(from, meta, frame.payload, socket)
      if (!isOneway) socket.send(PeerFrameKind.response, { id, meta: response.meta }, response.payload ?? [])
    } catch (error) {
      // A one-way message has no error response. Its content is either resent later or optional.
      if (!isOneway) socket.send(PeerFrameKind.response, { id, error: errorMessage(error) }, [])
    }
  }
}
