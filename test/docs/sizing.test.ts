/** The chart and the sizing guide follow `MESSAGE_COST_US`. Update them with `npm test -- test/docs/sizing -u`. */
import { expect, test } from 'vitest'
import { capacityOf, MESSAGE_COST_US, proposedGroups } from '../../src/tools/init/capacity.ts'
import { Operator } from './operator.ts'
import { readPage } from './pages.ts'
import { table } from './reference-page.ts'

test('the chart has the costs that init plans with', async () => {
  await expect(`${JSON.stringify(MESSAGE_COST_US, undefined, 2)}\n`).toMatchFileSnapshot(
    '../../deploy/helm/raftmq/message-cost.json',
  )
})

test("the guide's command prints the plan for its hosts", async () => {
  const { plannedRate } = capacityOf({ hosts: 3, cores: 8, replicas: 3 }, 1)
  const operator = await Operator.create()
  expect(await operator.follow('sizing.md', 'Groups and hosts')).toContain(
    `plan for ${plannedRate.toLocaleString('en-US')} `,
  )
})

test('the sizing guide has the rates that init prints', async () => {
  const rows = [2, 4, 8, 16].map((cores) => {
    const hosts = { hosts: 3, cores, replicas: 3 }
    const rateOf = (groups: number): string => capacityOf(hosts, groups).plannedRate.toLocaleString('en-US')
    return [String(cores), rateOf(1), String(proposedGroups(hosts)), rateOf(proposedGroups(hosts))]
  })
  const { leaderMainThread, leader, follower } = MESSAGE_COST_US
  const section = [
    ...table(['Cores of each of three hosts', 'Messages/s, one group', 'Proposed groups', 'Messages/s, those'], rows),
    '',
    `These rates to plan for are derived from the cost of a plain message with TLS and ACLs: ${leader} µs on the leader, or ${leaderMainThread} on its main thread if it has I/O threads, and ${follower} on each follower.`,
  ]
  const generated = /(?<=<!-- generated: plan -->).*?(?=<!-- end -->)/s
  const page = readPage('docs/operations/sizing.md')
  expect(page).toMatch(generated)
  await expect(page.replace(generated, `\n\n${section.join('\n')}\n\n`)).toMatchFileSnapshot(
    '../../docs/operations/sizing.md',
  )
})
