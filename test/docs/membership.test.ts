/** Follows the guides to restarts, upgrades, membership and scaling on a secured cluster. */
import { readFileSync, writeFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { Admin, Producer } from '../../src/client/index.ts'
import { NEXT_LEVEL, nextLevelFeature } from '../../testkit/next-level.ts'
import { opened } from '../support/open.ts'
import { eventually, HOSTS, Operator } from './operator.ts'

const timeout = 300_000
const ADDED = ['10.0.0.4', '10.0.0.5', '10.0.0.6']

/** Sends to a topic during `steps`. No send may fail, and a consumer must then receive each message once. */
async function underLoad(operator: Operator, topic: string, steps: () => Promise<void>): Promise<void> {
  const producer = opened(new Producer({ ...operator.client, sendTimeoutMs: 120_000 }))
  await producer.start()
  const sent: string[] = []
  const done = new AbortController()
  const load = async (): Promise<void> => {
    do {
      await producer.send({ topic, body: `m${sent.length}` })
      sent.push(`m${sent.length}`)
      await sleep(100)
    } while (!done.signal.aborted)
  }
  await Promise.all([load(), steps().finally(() => done.abort())])
  await operator.expectMessages(topic, ...sent)
}

const untilActive = (operator: Operator, name: string): Promise<unknown> =>
  eventually(async () => expect(await operator.run(['raftmq cluster list'])).toMatch(new RegExp(`${name} +active`)))

test('a rolling upgrade and changes of the members under load', { timeout }, async () => {
  const operator = await Operator.withCluster()
  const admin = opened(new Admin(operator.client))
  await operator.run(['raftmq topic create orders', 'raftmq member transfer-leader --to-node n0'])
  await underLoad(operator, 'orders', async () => {
    const upgraded = await operator.follow('upgrades.md', 'Upgrade a group', {
      before: {
        async 'upgrade status'() {
          operator.moreFeatures = [nextLevelFeature]
          await operator.follow('membership.md', 'Rolling restart', {
            hosts: { '10.0.0.2': HOSTS.slice(1) },
            values: { 'sleep 30': 'sleep 0' },
          })
        },
      },
    })
    expect(upgraded).toMatch(new RegExp(`ready to finalize.*is now at feature level ${NEXT_LEVEL}`, 's'))

    const file = operator.local('/etc/raftmq/broker-a.properties', '10.0.0.3')
    await operator.stop('broker-a', ['10.0.0.3'])
    writeFileSync(file, readFileSync(file, 'utf8').replace(/(?<=10\.0\.0\.3\\?:)40911/, '40912'))
    await operator.start('broker-a', ['10.0.0.3'])
    await operator.follow('membership.md', 'Change an address')
    expect(await operator.run(['raftmq member list'])).toContain(operator.local('10.0.0.3:40912'))

    // The files of the new nodes have the old address of their leader.
    await eventually(() => operator.run(['raftmq member transfer-leader --to-node n2']))
    await operator.follow('membership.md', 'Add a node')
    operator.brokers.get('10.0.0.2 broker-a')?.kill()
    await operator.follow('membership.md', 'Replace a node')
    await operator.follow('membership.md', 'Remove a node')
  })
  const { members } = await admin.members('broker-a')
  expect(members.map(({ id, role }) => `${id} ${role}`).toSorted()).toEqual(['n2 voter', 'n3 voter', 'n4 voter'])
})

test('a cluster grows and retires its first group under load', { timeout }, async () => {
  const operator = await Operator.withCluster({ enableMqtt: 'true', mqttPort: '1883' })
  await operator.run(['raftmq topic create Clicks'])
  await operator.follow('scaling.md', 'Add a group', { hosts: { '10.0.0.4': ADDED } })
  await untilActive(operator, 'broker-b')
  await operator.untilRouted('Clicks', 'broker-a')
  expect(await operator.follow('scaling.md', 'Spread topics')).toMatch(/warning: .*keys/)
  await operator.untilRouted('Clicks', 'broker-a', 'broker-b')
  await operator.follow('scaling.md', 'Static topics')
  await underLoad(operator, 'Orders', async () => {
    await operator.run([
      'raftmq init --add-group broker-c --hosts 10.0.0.7',
      'install -o raftmq -m 600 10.0.0.7/* /etc/raftmq',
      'systemctl enable --now raftmq-broker@broker-c',
    ])
    await untilActive(operator, 'broker-c')
    expect(await operator.follow('scaling.md', 'Rebalance')).toMatch(/moved \d queues/)
    await operator.follow('scaling.md', 'MQTT and JMS state')
    expect(await operator.run(['raftmq cluster place'])).toMatch(/mqtt +broker-b/)
    expect(await operator.follow('scaling.md', 'Move the metadata')).toContain('broker-b is the metadata group')
    await operator.follow('scaling.md', 'Drain and remove a group')
    await operator.stop('broker-a')
  })
  await operator.untilRouted('Clicks', 'broker-b')
  await operator.follow('scaling.md', 'Missing groups')
  expect(await operator.follow('scaling.md', 'Cluster-wide metadata')).not.toMatch(/broker-a +active/)
})

test('a separate cluster is merged, and takes over when the first group is lost', { timeout }, async () => {
  const operator = await Operator.withCluster()
  await operator.run(['raftmq user create first', 'raftmq init --add-group broker-b --hosts 10.0.0.4'])
  await operator.stop('broker-a')
  operator.settings.broker['metadataBrokerName'] = 'broker-b'
  await operator.run(['install -o raftmq -m 600 10.0.0.4/* /etc/raftmq', 'systemctl start raftmq-broker@broker-b'])
  await untilActive(operator, 'broker-b')
  await operator.run(['raftmq user create second --broker broker-b', 'raftmq topic create orders --broker broker-b'])
  await operator.send('orders', 'kept')
  operator.settings.broker['metadataBrokerName'] = 'broker-a'
  await operator.start('broker-a')
  await eventually(() => operator.run(['raftmq user list --broker broker-a']))
  await operator.follow('scaling.md', 'Merge two clusters')
  await operator.run(['raftmq doctor', 'raftmq topic spread orders --yes'])

  await operator.run(['raftmq cluster drain broker-a --create-topics --yes'])
  await operator.untilRouted('orders', 'broker-b')
  await operator.follow('scaling.md', 'Cancel a drain, or remove by force', {
    before: {
      async '--force'() {
        await operator.untilRouted('orders', 'broker-a', 'broker-b')
        await operator.stop('broker-a')
        await operator.follow('scaling.md', 'Replace a lost metadata group')
      },
    },
  })
  await operator.run(['raftmq user create third'])
  expect(await operator.run(['raftmq user list'])).toMatch(/first.*second.*third/s)
  await operator.untilRouted('orders', 'broker-b')
  await operator.expectMessages('orders', 'kept')
})
