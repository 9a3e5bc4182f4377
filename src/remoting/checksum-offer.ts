/**
 * The first request on a connection without TLS, by which a client offers checked frames (`net/frame-checksum.ts`). A
 * server that has them responds with one, and the client follows. Any other server executes the request, which is
 * harmless.
 *
 * The offer is an ordinary request with two marks, and not a new request code, because RocketMQ 4.x never responds to a
 * code that it does not know. Either mark is enough, so that damage to one does not leave the connection unchecked.
 */
import { RelayCode, RequestCode } from './codes.ts'
import type { RemotingCommand } from './command.ts'
import type { Request } from './route.ts'

const MARK = 'raftmqChecksums'
const BODY = Buffer.from(MARK)

const offer = (code: number, header: Request['header']): Request => ({
  code,
  header: { [MARK]: true, ...header },
  body: BODY,
})

/** By kind of server. */
export const checksumOffers = {
  broker: offer(RequestCode.UNREGISTER_CLIENT, { clientID: MARK }),
  namesrv: offer(RequestCode.GET_ROUTEINFO_BY_TOPIC, { topic: MARK }),
  /** A broker, for a proxy. It has no credentials, so that any other request would count as a failed login. */
  relay: offer(RelayCode.CLOSE, {}),
}

export const isChecksumOffer = ({ fields, body }: RemotingCommand): boolean =>
  body.equals(BODY) || fields.get(MARK) !== undefined
