import { expect, test } from 'vitest'
import { readBrokerOptions, type BrokerConfiguration } from '../../src/broker/foundation/config/options.ts'
import { parseProperties } from '../../src/lib/properties.ts'
import { codeBlocks, readPage } from './pages.ts'

const page = 'docs/operations/deployment.md'
const [properties = ''] = codeBlocks(page, 'properties')

function parse(text: string): BrokerConfiguration {
  const machine = { homeDirectory: '/', namesrvAddr: undefined, memoryBytes: 1_000 }
  return readBrokerOptions(parseProperties(text, page), { ...machine, hostName: 'm', localAddress: '10.0.0.1' })
}

test.each(['n0', 'n1', 'n2'])('the three-machine configuration is valid for %s', (id) => {
  const { options, warnings } = parse(`${properties}dLegerSelfId=${id}`)
  expect(warnings).toEqual([])
  expect([options.nodeId, options.peers.length, options.namesrvAddr.length]).toEqual([id, 3, 3])
})

test('the security guide enables authentication, authorization and TLS', () => {
  const [access = '', , tls = ''] = codeBlocks('docs/operations/security.md', 'properties')
  const { options, warnings } = parse(`${properties}${access}${tls}dLegerSelfId=n0`)
  expect(warnings).toEqual([])
  expect(options).toMatchObject({
    authenticationEnabled: true,
    authorizationEnabled: true,
    clusterSecretFile: '/etc/raftmq/cluster.secret',
    'tls.server.mode': 'enforcing',
  })
})

test.each(['Dockerfile', 'haproxy/haproxy.cfg', 'compose/compose.yaml', 'helm/raftmq/templates/brokers.yaml'])(
  'deploy/%s opens the VIP channel of each client port',
  (file) => {
    // A balancer's backends are not opened to clients.
    const text = readPage(`deploy/${file}`).replaceAll(/^ *server .*/gm, '')
    const ports: readonly string[] = text.match(/\b109\d\d\b/g) ?? []
    const vipPorts = ports.filter((port) => port.endsWith('1')).map((port) => String(Number(port) - 2))
    expect(ports).toEqual(expect.arrayContaining(['10909', ...vipPorts]))
  },
)
