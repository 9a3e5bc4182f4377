import { expect, test } from 'vitest'
import { register as config } from '../../src/cli/commands/cluster/config.ts'
import { register as group } from '../../src/cli/commands/messages/group.ts'
import { register as mode } from '../../src/cli/commands/cluster/mode.ts'
import { register as topic } from '../../src/cli/commands/messages/topic.ts'
import { runWith } from '../support/terminal.ts'
import { sharedCluster } from '../support/cluster.ts'

const cluster = sharedCluster({ nodes: 1 })

const commands = runWith([topic, group, config, mode])
const brokers = ['broker-a']
const broker = 'broker-a'

/** Order matters: later commands depend on earlier ones. */
const writes: readonly (readonly [words: string, expected: object])[] = [
  [
    'topic create T --queues 2 --type NORMAL',
    { topic: 'T', readQueues: 2, writeQueues: 2, permission: 'rw', ordered: false, type: 'NORMAL', brokers },
  ],
  ['topic order T --set broker-a:2', { topic: 'T', queues: 'broker-a:2' }],
  ['topic order T --delete', { topic: 'T', queues: null }],
  [
    'topic set T --type FIFO',
    { topic: 'T', readQueues: 2, writeQueues: 2, permission: 'rw', ordered: false, type: 'FIFO', brokers },
  ],
  ['group create G', { group: 'G' }],
  [
    'group set G retryMaxTimes=3 retryQueueNums=2',
    { group: 'G', changes: { retryMaxTimes: '3', retryQueueNums: '2' } },
  ],
  ['group mode G -t T --mode pop', { group: 'G', topic: 'T', mode: 'pop', popShareQueueNum: 0, brokers }],
  ['group create H', { group: 'H' }],
  ['group clone G H --yes', { from: 'G', to: 'H', topic: null }],
  ['config kv set N a 1', { namespace: 'N', key: 'a', value: '1' }],
  ['config kv delete N a --yes', { namespace: 'N', key: 'a' }],
  ['config set --broker broker-a transactionCheckMax=7', { broker, changes: { transactionCheckMax: '7' } }],
  ['mode set --broker broker-a --flush async', { broker, flush: 'async', replication: 'sync' }],
  ['group delete G --yes', { group: 'G' }],
  ['topic delete T --yes', { topic: 'T' }],
]

test('commands that change state print one JSON document with the command name', async () => {
  for (const [commandLine, expected] of writes) {
    const [name] = /^(?:config kv|\w+) \w+/.exec(commandLine) ?? []
    const { out, notes, error } = await commands([...commandLine.split(' '), '-n', cluster.namesrv, '--json'])
    expect([error, notes], commandLine).toEqual([undefined, ''])
    expect(JSON.parse(out), commandLine).toEqual({ command: name, ...expected })
  }
})
