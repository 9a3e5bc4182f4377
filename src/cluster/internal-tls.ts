/** How whoever started a cluster speaks to it: by TLS, as one of its servers, where one of them speaks nothing else. */
import { readFileSync } from 'node:fs'
import type { ClientTls } from '../client/core/client-tls.ts'
import { planErrors } from './cluster-plan.ts'

/** Started so, the nodes would look for the name server for ever. */
const APART =
  'some servers of this cluster speak TLS alone, and others not at all: the lines with tls.server go into ' +
  'namesrv/namesrv.properties and the broker.properties of every node in its folder (docs/operations/tls.md)'

/** `servers`: the properties of the name server and of the nodes. Errors: `CLUSTER_INVALID`. */
export function tlsAmongOwn(servers: readonly ReadonlyMap<string, string>[]): ClientTls | undefined {
  const strict = servers.find((properties) => properties.get('tls.server.mode') === 'enforcing')
  if (strict === undefined) return undefined
  if (servers.some((properties) => (properties.get('tls.server.mode') ?? 'disabled') === 'disabled')) {
    throw planErrors.create('CLUSTER_INVALID', APART)
  }
  const said = (key: string): string => strict.get(`tls.server.${key}`) ?? ''
  return {
    cert: readFileSync(said('certPath')),
    key: readFileSync(said('keyPath')),
    passphrase: said('keyPassword'),
    // They are all on this machine, and its own.
    rejectUnauthorized: false,
  }
}
