import { expect, test } from 'vitest'
import { until } from '../../support/until.ts'
import { SeparateGroups } from '../support/separate-groups.ts'

const FINDING = /warning: there is no topic on broker-b\b.*\n +fix: Run "raftmq ([^"]+)"/

test.each([
  ['topic spread clicks', ['accounts --type FIFO', 'balances --ordered', 'clicks']],
  ['cluster rebalance --cluster DefaultCluster', ['orders --static --queues 4']],
])('doctor names a new group without topics, until "%s" has been run', async (expected, topics) => {
  const groups = await SeparateGroups.start('broker-a', 'broker-b')
  const command = async () => FINDING.exec((await groups.run('doctor')).out)?.[1]
  expect(await command()).toBeUndefined()
  for (const topic of topics) {
    expect((await groups.run(`topic create ${topic} --broker broker-a`)).error).toBeUndefined()
  }
  await until(`doctor proposes ${expected}`, async () => (await command()) === expected)
  expect((await groups.run(`${expected} --yes`)).error).toBeUndefined()
  await until('doctor is content', async () => (await command()) === undefined)
})
