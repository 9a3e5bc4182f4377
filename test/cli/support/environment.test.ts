import { readdirSync, readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { tlsFromEnv } from '../../../src/cli/support/environment.ts'
import { certificatePath, pem } from '../../support/certificates.ts'

test('uses plaintext unless a TLS variable is set', () => {
  const file = certificatePath('authority.pem')
  expect(tlsFromEnv({})).toBeUndefined()
  expect(tlsFromEnv({ RAFTMQ_TLS_CA: '' })).toBeUndefined()
  expect(tlsFromEnv({ RAFTMQ_TLS: 'false', RAFTMQ_TLS_CA: file })).toBeUndefined()
  expect(tlsFromEnv({ RAFTMQ_TLS: 'true' })).toEqual({})
  expect(tlsFromEnv({ RAFTMQ_TLS_CA: file })).toEqual({ ca: pem('authority.pem') })
})

test('maps every TLS variable to its client option', () => {
  expect(
    tlsFromEnv({
      RAFTMQ_TLS_CA: certificatePath('authority.pem'),
      RAFTMQ_TLS_CERT: certificatePath('client.pem'),
      RAFTMQ_TLS_KEY: certificatePath('client.key'),
      RAFTMQ_TLS_KEY_PASSWORD: 'secret',
      RAFTMQ_TLS_SERVERNAME: 'localhost',
      RAFTMQ_TLS_VERIFY: 'false',
    }),
  ).toEqual({
    ca: pem('authority.pem'),
    cert: pem('client.pem'),
    key: pem('client.key'),
    passphrase: 'secret',
    servername: 'localhost',
    rejectUnauthorized: false,
  })
})

test('rejects an invalid boolean and a missing file', () => {
  expect(() => tlsFromEnv({ RAFTMQ_TLS: 'ture' })).toThrow('RAFTMQ_TLS is "ture", it must be true or false')
  expect(() => tlsFromEnv({ RAFTMQ_TLS_CA: 'no/such/file' })).toThrow('no/such/file')
})

test('every client created by a command uses the connection settings from the environment', () => {
  const directory = new URL('../../../src/cli/commands/', import.meta.url)
  const files = readdirSync(directory, { recursive: true, encoding: 'utf8' }).filter((file) => file.endsWith('.ts'))
  const clients = files.flatMap((file) => {
    const code = readFileSync(new URL(file, directory), 'utf8')
    // The source of a mirror is another cluster, which must not receive the credentials of this one.
    return [
      ...code.matchAll(/(?<!using source = )new (?:Admin|AdminConnection|Producer|PushConsumer)\(\{.*?\}\)/gs),
    ].map(([client]) => client)
  })
  // Most commands share the connection created in `client-io.ts`.
  expect(clients.length).toBeGreaterThan(5)
  expect(clients.filter((client) => !client.includes('...io.connectionOptions'))).toEqual([])
})
