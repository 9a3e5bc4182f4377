/**
 * The self-signed certificate of a server without certificate files (RocketMQ TlsHelper in test mode). It encrypts
 * traffic but authenticates nothing. It is generated for the first TLS connection, once per process, and never stored.
 */
import { getBuiltinModule } from 'node:process'
import type { generate } from 'selfsigned'
import type { Log } from '../../lib/log.ts'
import type { CertificateSource, ServerCertificate } from './listener.ts'

const request: Parameters<typeof generate> = [
  [{ name: 'commonName', value: 'RaftMQ generated certificate' }],
  {
    keyType: 'ec',
    algorithm: 'sha256',
    // Nothing relies on the validity period, so it must not depend on anyone's clock.
    notBeforeDate: new Date('2020-01-01T00:00:00Z'),
    notAfterDate: new Date('2099-01-01T00:00:00Z'),
    extensions: [{ name: 'extKeyUsage', serverAuth: true }],
  },
]

/**
 * The certificate is generated in a worker. On the main thread, loading the library would block the event loop for about an
 * election timeout, and its memory would never be freed.
 */
const WORKER_SOURCE = `
  const { parentPort, workerData } = process.getBuiltinModule('node:worker_threads')
  const { path, request } = workerData
  process.getBuiltinModule('node:module').createRequire(path)(path).generate(...request)
    .then((pems) => parentPort.postMessage({ cert: pems.cert, key: pems.private }))
`

let generated: Promise<ServerCertificate> | undefined

async function generateCertificate(): Promise<ServerCertificate> {
  const { Worker } = getBuiltinModule('node:worker_threads')
  const path = getBuiltinModule('node:module')
    .createRequire(import.meta.url)
    .resolve('selfsigned')
  const worker = new Worker(WORKER_SOURCE, { eval: true, execArgv: [], workerData: { path, request } })
  return new Promise((resolve, reject) => void worker.once('message', resolve).once('error', reject))
}

export class GeneratedCertificate implements CertificateSource {
  readonly #log: Log
  #certificate: ServerCertificate | undefined

  constructor(log: Log) {
    this.#log = log
  }

  get current(): ServerCertificate | undefined {
    return this.#certificate
  }

  async load(): Promise<void> {
    generated ??= generateCertificate().catch((error: unknown) => {
      generated = undefined
      throw error
    })
    const certificate = await generated
    if (this.#certificate !== undefined) return
    this.#certificate = certificate
    this.#log.warn(
      {},
      'TLS clients get a generated self-signed certificate, which authenticates nothing: set tls.server.certPath ' +
        'and tls.server.keyPath (docs/operations/tls.md)',
    )
  }
}
