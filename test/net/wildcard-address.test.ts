import { once } from 'node:events'
import { connect } from 'node:net'
import { networkInterfaces } from 'node:os'
import { expect, test } from 'vitest'
import { nodeSockets, type StreamSocket } from '../../src/net/sockets.ts'
import { freePorts } from '../../testkit/ports.ts'
import { opened } from '../support/open.ts'

const hasIpv6 = Object.values(networkInterfaces()).some((list) => list?.some(({ address }) => address === '::1'))

const accept = (socket: StreamSocket): void => void socket.end(socket.remoteAddress ?? '')

test.runIf(hasIpv6).each(['127.0.0.1', '::1'])('a listener on 0.0.0.0 accepts %s, as in Java', async (host) => {
  const port = await freePorts(1)
  opened(await nodeSockets.listen({ host: '0.0.0.0', port, accept, failed: () => undefined }))
  expect(String(await once(connect({ host, port }), 'data'))).toBe(host)
})
