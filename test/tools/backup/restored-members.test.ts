import { expect, test } from 'vitest'
import { readBrokerOptions } from '../../../src/broker/foundation/config/options.ts'
import { encodeMembership } from '../../../src/broker/foundation/replication/raft-log.ts'
import { propertiesOf } from '../../../src/lib/properties.ts'
import { thisMachine } from '../../../src/process/machine.ts'
import { enterJoint, leaveJoint } from '../../../src/raft/membership/memberships.ts'
import type { Membership } from '../../../src/raft/protocol/types.ts'
import type { ReadBackup } from '../../../src/tools/backup/backup-file.ts'
import {
  chooseMembers,
  formatMembers,
  listMembers,
  type MemberSource,
  verifyWithMembership,
} from '../../../src/tools/backup/restored-members.ts'

const ORIGINAL = 'n0-a:1;n1-b:1;n2-c:1'
const original = {
  voters: ['n0', 'n1', 'n2'],
  outgoing: [],
  learners: [],
  addresses: { n0: 'a:1', n1: 'b:1', n2: 'c:1' },
}
/** n3 replaces n1, n2 moves, and n4 is a learner. */
const joint = enterJoint(original, {
  voters: ['n0', 'n2', 'n3'],
  learners: ['n4'],
  addresses: { n2: 'x:1', n3: 'd:1', n4: 'e:1' },
})
const CURRENT = 'n0 at a:1, n2 at x:1, n3 at d:1, n4 at e:1 (learner)'

function choose(
  dLegerSelfId: string,
  dLegerPeers: string,
  requested?: MemberSource,
  logged: Membership = leaveJoint(joint),
): string {
  const properties = { brokerName: 'broker-a', enableDLegerCommitLog: 'true', dLegerSelfId, dLegerPeers }
  const { options } = readBrokerOptions(propertiesOf(properties, 'a test'), thisMachine())
  return formatMembers(listMembers(chooseMembers(logged, options, requested).membership))
}

test.each([
  ['n0', ORIGINAL],
  ['n2', 'n0-a:1;n1-b:1;n2-x:1'],
  ['n3', 'n0-a:1;n2-c:1;n3-d:1'],
  ['n4', `${ORIGINAL};n3-d:1;n4-e:1`],
])('%s takes the members from the log, although its file has %s', (id, peers) => {
  expect(choose(id, peers)).toBe(CURRENT)
})

test('a group at new addresses takes its members from the files', () => {
  expect(choose('n1', 'n0-p:1;n1-q:1')).toBe('n0 at p:1, n1 at q:1')
})

test('a removed member is refused, and a partly new file needs a choice', () => {
  for (const requested of [undefined, 'log'] as const) {
    expect(() => choose('n1', ORIGINAL, requested)).toThrow('n1 is not among')
  }
  expect(() => choose('n3', 'n0-a:1;n3-new:1')).toThrow('--members log')
  const peers = 'n0-a:1;n7-new:1'
  expect(() => choose('n0', peers)).toThrow('--members log')
  expect([choose('n0', peers, 'log'), choose('n0', peers, 'file')]).toEqual([CURRENT, 'n0 at a:1, n7 at new:1'])
})

const backupWith =
  (membership: Buffer): ReadBackup =>
  async (sink) => {
    const position = { startIndex: 1, startTerm: 1, startOffset: 0, startCrc: 0, index: 1, crc: 0, commitIndex: 1 }
    const header = { broker: 'a', createdMs: 0, featureLevel: 2, snapshotBytes: 0, logBytes: 0, ...position }
    await sink.snapshot({ ...header, membership: membership.toString('base64') }, (async function* () {})())
    return { ...header, checksum: '' }
  }

test('a change that was in progress is completed, and an invalid membership is damage', async () => {
  const [, membership] = await verifyWithMembership(backupWith(encodeMembership(joint)), 'backup', undefined)
  expect(membership).toEqual(leaveJoint(joint))
  await expect(verifyWithMembership(backupWith(Buffer.of(1)), 'backup', undefined)).rejects.toMatchObject({
    code: 'BACKUP_DAMAGED',
  })
})
