import { readdirSync, readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { tlsOfEnvironment } from '../../../src/cli/support/tls-environment.ts'
import { certificatePath, pem } from '../../support/certificates.ts'

test('commands connect in the clear unless the environment says otherwise', () => {
  const file = certificatePath('authority.pem')
  expect(tlsOfEnvironment({})).toBeUndefined()
  expect(tlsOfEnvironment({ RAFTMQ_TLS_CA: '' })).toBeUndefined()
  expect(tlsOfEnvironment({ RAFTMQ_TLS: 'false', RAFTMQ_TLS_CA: file })).toBeUndefined()
  expect(tlsOfEnvironment({ RAFTMQ_TLS: 'true' })).toEqual({})
  expect(tlsOfEnvironment({ RAFTMQ_TLS_CA: file })).toEqual({ ca: pem('authority.pem') })
})

test('all that a client may say of TLS can be said there', () => {
  expect(
    tlsOfEnvironment({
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

test('what is neither true nor false, and a file that is not there, is said', () => {
  expect(() => tlsOfEnvironment({ RAFTMQ_TLS: 'yes' })).toThrow('RAFTMQ_TLS is "yes", it must be true or false')
  expect(() => tlsOfEnvironment({ RAFTMQ_TLS_CA: 'no/such/file' })).toThrow('no/such/file')
})

test('every client that a command makes connects as the environment says', () => {
  const folder = new URL('../../../src/cli/commands/', import.meta.url)
  const made = readdirSync(folder).flatMap((file) => {
    const code = readFileSync(new URL(file, folder), 'utf8')
    return [...code.matchAll(/new (?:Admin|AdminConnection|Producer|PushConsumer)\(\{.*?\}\)/gs)].map(
      ([client]) => client,
    )
  })
  // Most go by the one connection of `client-io.ts`.
  expect(made.length).toBeGreaterThan(5)
  expect(made.filter((client) => !client.includes('...io.connecting'))).toEqual([])
})
