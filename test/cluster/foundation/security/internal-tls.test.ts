import { expect, test } from 'vitest'
import { localClusterTls } from '../../../../src/local-cluster/admin-access.ts'
import { pem, tlsProperties } from '../../../support/certificates.ts'

const server = (mode: string): ReadonlyMap<string, string> =>
  new Map(Object.entries({ ...tlsProperties, 'tls.server.mode': mode }))

test('uses plaintext while all servers accept it', () => {
  expect(localClusterTls([new Map(), server('disabled'), server('permissive')])).toBeUndefined()
})

test('uses the certificate of a server that enforces TLS', () => {
  expect(localClusterTls([server('permissive'), server('enforcing')])).toMatchObject({
    cert: pem('node.pem'),
    key: pem('node.key'),
  })
})

test('rejects a mix of TLS-only and plaintext-only servers', () => {
  expect(() => localClusterTls([new Map(), server('enforcing')])).toThrow(
    'settings to namesrv/namesrv.properties and to the broker',
  )
  expect(() => localClusterTls([server('enforcing'), server('disabled')])).toThrow(
    'enforce TLS while others have it disabled',
  )
})
