import { expect, test } from 'vitest'
import { tlsAmongOwn } from '../../src/cluster/internal-tls.ts'
import { pem, tlsProperties } from '../support/certificates.ts'

const server = (mode: string): ReadonlyMap<string, string> =>
  new Map(Object.entries({ ...tlsProperties, 'tls.server.mode': mode }))

test('a cluster is spoken to in the clear as long as all its servers take that', () => {
  expect(tlsAmongOwn([new Map(), server('disabled'), server('permissive')])).toBeUndefined()
})

test('one server that enforces TLS lends its certificate', () => {
  expect(tlsAmongOwn([server('permissive'), server('enforcing')])).toMatchObject({
    cert: pem('node.pem'),
    key: pem('node.key'),
  })
})

test('a server without TLS beside one that speaks nothing else is refused: they would never find each other', () => {
  expect(() => tlsAmongOwn([new Map(), server('enforcing')])).toThrow(
    'go into namesrv/namesrv.properties and the broker',
  )
  expect(() => tlsAmongOwn([server('enforcing'), server('disabled')])).toThrow('speak TLS alone, and others not at all')
})
