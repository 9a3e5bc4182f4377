import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { readBrokerOptions, type BrokerConfiguration } from '../../src/broker/config/options.ts'
import { parseProperties } from '../../src/lib/properties.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { codeBlocks, readPage } from './pages.ts'

const page = 'docs/operations/deployment.md'
const [properties = ''] = codeBlocks(page, 'properties')

function parse(text: string): BrokerConfiguration {
  const machine = { homeDirectory: '/', namesrvAddr: undefined, memoryBytes: 1_000 }
  return readBrokerOptions(parseProperties(text, page), { ...machine, hostName: 'm', localAddress: '10.0.0.1' })
}

test.each(['n0', 'n1', 'n2'])('the three-machine configuration is valid for %s', (id) => {
  const { options, warnings } = parse(properties.replace('SelfId=n0', `SelfId=${id}`))
  expect(warnings).toEqual([])
  expect([options.nodeId, options.peers.length, options.namesrvAddr.length]).toEqual([id, 3, 3])
})

test('the security guide enables authentication, authorization and TLS', () => {
  const [access = '', , tls = ''] = codeBlocks('docs/operations/security.md', 'properties')
  const { options, warnings } = parse(properties + access + tls)
  expect(warnings).toEqual([])
  expect(options).toMatchObject({
    authenticationEnabled: true,
    authorizationEnabled: true,
    clusterSecretFile: '/etc/raftmq/cluster.secret',
    'tls.server.mode': 'enforcing',
  })
})

test.skipIf(process.platform === 'win32')('the Kubernetes script derives the node id from the pod name', () => {
  const directory = temporaryDirectory()
  const sharedFile = join(directory, 'shared.properties')
  const peers = /`(dLegerPeers=\S+)`/.exec(readPage(page))?.[1] ?? ''
  writeFileSync(sharedFile, properties.replace(/^dLegerSelfId=.*\n/m, '').replace(/^dLegerPeers=.*$/m, peers))
  const [script = ''] = codeBlocks(page, 'sh')
  // Print the generated configuration instead of starting a broker.
  const stubbed = `raftmq() { cat "$3"; }\n${script.replace('exec ', '').replace('/etc/raftmq/broker.properties', sharedFile)}`
  const { stdout, stderr } = spawnSync('sh', ['-c', stubbed], {
    encoding: 'utf8',
    env: { ...process.env, HOME: directory, HOSTNAME: 'raftmq-2' },
  })
  expect(stderr).toBe('')
  const { options, warnings } = parse(stdout)
  expect(warnings).toEqual([])
  expect(options.peers.find(({ id }) => id === options.nodeId)?.host).toBe('raftmq-2.raftmq')
})
