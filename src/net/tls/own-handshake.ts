/** Tries a node's certificate in a handshake with itself, which applies every rule of OpenSSL, as its peers will. */
import { duplexPair } from 'node:stream'
import { connect, createServer, type SecureContextOptions } from 'node:tls'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import { nodeCheck } from './checks.ts'

/** Resolves with the reason, such as `INVALID_PURPOSE`, if two nodes with these files cannot connect. Never rejects. */
export function ownHandshakeError(files: SecureContextOptions): Promise<string | undefined> {
  const ends = duplexPair()
  return new Promise<string | undefined>((resolve) => {
    const failed = (error: Error): void => resolve(errorCode(error) ?? errorMessage(error))
    for (const end of ends) end.on('error', failed)
    createServer({ ...files, requestCert: true, rejectUnauthorized: false })
      .on('secureConnection', (socket) => resolve(nodeCheck.fault(socket.on('error', failed))))
      .on('tlsClientError', failed)
      .emit('connection', ends[0])
    connect({ ...files, socket: ends[1], checkServerIdentity: () => undefined }).on('error', failed)
  })
    .catch(errorMessage)
    .finally(() => {
      for (const end of ends) end.destroy()
    })
}
