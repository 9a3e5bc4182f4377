import { expect, test } from 'vitest'
import { leaderlessIn } from '../../../src/client/admin/cluster-health.ts'
import { brokerView } from '../../../src/http-api/core/broker-view.ts'
import { groupView } from '../../../src/net/status/group-view.ts'
import { diagnose } from '../../../src/tools/doctor/diagnose.ts'
import { statusOf } from '../../support/node-status.ts'

type Rows = Parameters<typeof statusOf>[0]

/** The node `nK` is registered with brokerId K. Without `rows`, it has not responded. */
function node(k: number, rows?: Rows, silentMs?: number) {
  const id = `n${k}`
  const status = rows && statusOf({ nodeId: id, role: 'follower', term: 7, voters: 'n0,n1,n2', ...rows })
  return { brokerName: 'a', cluster: 'c', brokerId: k, address: id, id, status, silentMs, error: undefined }
}

const stock = (k: number) => ({ ...node(k), status: statusOf({}, { brokerVersionDesc: 'V5_3_3' }) })
const LEADS = { role: 'leader' }

test.each([
  ['the only leader', [node(0, LEADS), node(1, {}), node(2)], 'n0'],
  ['the successor of a deposed leader', [node(0, LEADS), node(1, { ...LEADS, term: 8 })], 'n1'],
  ['nobody if a follower has a later term', [node(0, LEADS), node(1, { term: 8 })], undefined],
  ['nobody while the winner is not ready', [node(0, { role: 'leader (not ready)' })], undefined],
  ['nobody if the node with brokerId 0 follows', [node(0, {}), node(1, {})], undefined],
  ['a leader beside a node of an earlier cluster', [node(0, LEADS), node(1, { term: 90, clusterId: 'old' })], 'n0'],
  ['a slow leader that is followed', [node(0, LEADS, 3_000), node(1, { leader: 'n0' })], 'n0'],
  ['a slow leader without witnesses', [node(0, LEADS, 3_000), node(1, {}, 3_000)], 'n0'],
  ['nobody if a slow leader is not followed', [node(0, LEADS, 3_000), node(1, { leader: '' })], undefined],
  ['the master of stock brokers', [stock(1), stock(0)], 'n0'],
  ['nobody among stock slaves', [node(0), stock(1)], undefined],
])('the tools agree that the leader is %s', (_, nodes, expected) => {
  expect(groupView(nodes).leader?.id).toBe(expected)
  const readings = nodes.map((one) => ({ ...one, readAtMs: 0 }))
  expect(brokerView({ broker: 'a', cluster: 'c' }, readings).leader).toBe(expected ?? null)
  expect(leaderlessIn(nodes)).toEqual(expected === undefined ? ['a'] : [])
  const observed = nodes.map((one) => ({ ...one, config: undefined, isOpen: false, clockOffset: undefined }))
  const results = diagnose({ nowMs: 0, problems: [], moves: [], namesrvs: [], nodes: observed })
  const problems = results.flatMap(({ findings }) => findings.map(({ problem }) => problem))
  expect(problems.includes('a has no leader')).toBe(expected === undefined)
})

test('a winner that is not ready counts as elected', () => {
  expect(groupView([node(0, LEADS), node(1, { role: 'leader (not ready)', term: 8 })]).elected?.id).toBe('n1')
})

test('without a leader, the responding node with the highest commit index describes the group', () => {
  const nodes = [
    node(0, { commitIndex: 9 }, 3_000),
    node(1, { commitIndex: 4 }),
    node(2, { commitIndex: 5, learners: 'n3' }),
  ]
  expect(groupView(nodes)).toMatchObject({ source: { id: 'n2' }, members: ['n0', 'n1', 'n2', 'n3'] })
})

test('a group whose routes lead to a silent node is leaderless, and one whose node rejects the request is not', () => {
  expect(leaderlessIn([node(0), node(1, LEADS)])).toEqual(['a'])
  expect(leaderlessIn([{ ...node(0), responseCode: 16 }])).toEqual([])
})

test('the HTTP API shows one leader while its predecessor still claims to lead', () => {
  const nodes = [node(0, LEADS), node(1, { ...LEADS, term: 8 }), node(2, { term: 8 })]
  const view = brokerView(
    { broker: 'a', cluster: 'c' },
    nodes.map((one) => ({ ...one, readAtMs: 0 })),
  )
  expect([view.health, ...view.nodes.map(({ role }) => role)]).toEqual([
    'degraded',
    'deposed leader',
    'leader',
    'follower',
  ])
})
