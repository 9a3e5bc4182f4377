import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { readBrokerOptions, type BrokerConfiguration } from '../../src/broker/config/options.ts'
import { parseProperties } from '../../src/lib/properties.ts'
import { temporaryFolder } from '../support/temporary-folder.ts'

const page = readFileSync(new URL('../../docs/operations/deployment.md', import.meta.url), 'utf8')

function sample(language: string): string {
  return new RegExp(`^\`\`\`${language}\n(.*?)^\`\`\`$`, 'ms').exec(page)?.[1] ?? ''
}

function configured(text: string): BrokerConfiguration {
  const machine = { homeFolder: '/', namesrvAddr: undefined, memoryBytes: 1_000 }
  return readBrokerOptions(parseProperties(text, 'the page'), { ...machine, hostName: 'm', localAddress: '10.0.0.1' })
}

test('the file of docs/operations/deployment.md makes a member of each of its three nodes, and nothing in it is warned of', () => {
  for (const id of ['n0', 'n1', 'n2']) {
    const { options, warnings } = configured(sample('properties').replace('SelfId=n0', `SelfId=${id}`))
    expect(warnings).toEqual([])
    expect([options.nodeId, options.peers.length, options.namesrvAddr.length]).toEqual([id, 3, 3])
  }
})

test.skipIf(process.platform === 'win32')(
  'a pod of docs/operations/deployment.md adds to the file of all who it is',
  () => {
    const dir = temporaryFolder()
    const ofAll = sample('properties').replace(/^dLegerSelfId=.*\n/m, '')
    const peers = /`(dLegerPeers=\S+)`/.exec(page)?.[1] ?? ''
    writeFileSync(join(dir, 'all.properties'), ofAll.replace(/^dLegerPeers=.*$/m, peers))
    const script = sample('sh').replace('/etc/raftmq/broker.properties', join(dir, 'all.properties'))
    // In place of the node that would start.
    const shown = `raftmq() { cat "$3"; }\n${script.replace('exec ', '')}`
    const { stdout, stderr } = spawnSync('sh', ['-c', shown], {
      encoding: 'utf8',
      env: { ...process.env, HOME: dir, HOSTNAME: 'raftmq-2' },
    })
    expect(stderr).toBe('')
    const { options, warnings } = configured(stdout)
    expect(warnings).toEqual([])
    expect(options.peers.find(({ id }) => id === options.nodeId)?.host).toBe('raftmq-2.raftmq')
  },
)
