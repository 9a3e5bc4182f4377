import { expect, test } from 'vitest'
import { describeNodes } from '../../src/cli/commands/cluster/status.ts'
import type { NodeWithStatus } from '../../src/client/admin/base/node-statuses.ts'
import { statusOf } from '../support/node-status.ts'

function node(brokerId: number, rows?: Readonly<Record<string, string>>): NodeWithStatus {
  const error = rows === undefined ? 'timed out' : undefined
  return { brokerName: 'a', cluster: 'c', brokerId, address: `h${brokerId}:1`, status: rows && statusOf(rows), error }
}

function leader(...followers: string[]): NodeWithStatus {
  const rows = followers.map((id) => ({
    id,
    matchIndex: 1,
    lagEntries: 0,
    lagBytes: 0,
    lastContactMs: 1,
    state: 'replicate',
  }))
  return node(0, { nodeId: 'n0', role: 'leader', followers: JSON.stringify(rows) })
}

const rolesOf = (nodes: readonly NodeWithStatus[]): string[] =>
  Array.from(
    describeNodes(nodes).matchAll(/^ {2}(\S.*?) {2,}– +h\d:1 +(\S.*?) {2}/gm),
    ([, id, role]) => `${id}: ${role}`,
  )

test('shows a learner as such, even before it has received the membership', () => {
  const first = leader('n3')
  const knowing = { ...first, status: first.status && { ...first.status, learners: ['n3'] } }
  const learner = node(4, { nodeId: 'n3', role: 'follower', learners: '' })
  expect(rolesOf([knowing, learner])).toEqual(['n0: leader', 'n3: learner'])
})

test('does not mistake a replaced member that is still registered for its replacement', () => {
  const nodes = [leader('n2', 'n3'), node(2), node(3, { nodeId: 'n2', role: 'follower' }), node(4)]
  expect(rolesOf(nodes)).toEqual(['n0: leader', 'brokerId 2: not a member', 'n2: follower', 'n3: no response'])
})
