import { expect, test } from 'vitest'
import { findingsOf, type SourceFindingsDeps } from '../../../../src/broker/extensions/mirror/source-findings.ts'
import type { MirrorSource } from '../../../../src/broker/extensions/mirror/source.ts'
import { brokerError } from '../../../../src/broker/foundation/common/errors.ts'
import type { SourceAccess } from '../../../../src/domain/contracts/mirrors.ts'
import { shaped } from '../../../../testkit/json.ts'

type NameServer = 'plaintext' | 'permissive' | 'enforcing' | 'down'

/** An empty stock cluster. The address of its name server says how that behaves. */
const openSource = ({ namesrvs: [kind], tls }: SourceAccess): MirrorSource =>
  shaped<MirrorSource>({
    async brokerNames() {
      if (kind === 'down' || (kind === 'enforcing' && tls === undefined)) throw new Error('the connection was closed')
      return []
    },
    call: () => Promise.reject(brokerError('BROKER_UNSUPPORTED', 'a stock broker')),
    settings: async () => new Map(),
    topics: async () => ({ configs: new Map() }),
    offsets: async () => new Map(),
    close: () => undefined,
  })

test.each<[source: NameServer, nameServers: NameServer, brokers: string, kinds: string[]]>([
  ['plaintext', 'enforcing', 'enforcing', ['tls']],
  ['permissive', 'enforcing', 'enforcing', ['tls']],
  ['down', 'enforcing', 'enforcing', ['tls']],
  ['plaintext', 'enforcing', 'permissive', ['tls']],
  ['enforcing', 'enforcing', 'enforcing', []],
  ['plaintext', 'permissive', 'permissive', []],
])('a %s source, %s name servers and %s brokers have the findings %j', async (kind, nameServer, mode, kinds) => {
  const access = { namesrvs: [kind], tls: kind === 'plaintext' ? undefined : {} }
  const options = { 'tls.enable': true, 'tls.server.mode': mode, fileReservedTime: 72, messageDelayLevel: [] }
  const deps = shaped<SourceFindingsDeps>({ options, openSource, nameServers: () => [nameServer] })
  const findings = await findingsOf(deps, openSource(access), { source: access, topics: ['*'] })
  expect(findings.map((finding) => finding.kind)).toEqual(kinds)
})
