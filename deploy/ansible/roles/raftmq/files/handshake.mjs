// node handshake.mjs DIRECTORY HOST: makes a TLS handshake with the certificate of a host, as a client of HOST that
// trusts the host's own ca.pem. Prints the reason if that fails.
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { checkServerIdentity, connect, createServer } from 'node:tls'

const [directory, host] = process.argv.slice(2)
try {
  const [cert, key, ca] = ['node.pem', 'node.key', 'ca.pem'].map((name) => readFileSync(join(directory, name)))
  // Only the server's own settings have the password of an encrypted key.
  if (!key.includes('ENCRYPTED')) {
    const server = createServer({ cert, key }).listen(0, '127.0.0.1')
    await once(server, 'listening')
    const options = { ca, checkServerIdentity: (_name, certificate) => checkServerIdentity(host, certificate) }
    await once(connect(server.address().port, '127.0.0.1', options), 'secureConnect')
  }
} catch (error) {
  console.log(error.message)
}
process.exit()
