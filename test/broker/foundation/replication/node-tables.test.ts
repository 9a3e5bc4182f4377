import { expect, test } from 'vitest'
import { modeCommands } from '../../../../src/broker/foundation/metadata/group-mode.ts'
import { popChanges } from '../../../../src/broker/messaging/pop/popped-batches.ts'
import { lossCommands } from '../../../../src/broker/foundation/metadata/losses.ts'
import { offsetCommands } from '../../../../src/broker/foundation/metadata/consumer-offsets.ts'
import { subscriptionGroup } from '../../../../src/broker/foundation/metadata/subscription-groups.ts'
import { topicConfig } from '../../../../src/broker/foundation/metadata/topics.ts'
import type { Command } from '../../../../src/broker/foundation/common/ports.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { detachedTables } from '../../../support/tables.ts'

const nodeTables = () => detachedTables(new ManualClock())

test.each([
  ['a switch to sync replication accounts for its leader’s early acknowledgements', 4, { replication: 'sync' }, 0],
  ['a switch by a later leader does not account for the previous leader’s', 5, { replication: 'sync' }, 4],
  ['a switch to sync flush does not account for early acknowledgements', 4, { flush: 'sync' }, 4],
  ['a switch to async replication does not account for early acknowledgements', 4, { replication: 'async' }, 4],
] as const)('%s', (_name, term, mode, earlyTerm) => {
  const tables = nodeTables()
  const first = modeCommands.initialize({ flush: 'async', replication: 'async' })
  const entries = [
    [4, first],
    [4, lossCommands.early({ term: 4, maxBytes: 100 })],
    [term, modeCommands.set(mode)],
  ] as const
  for (const [at, [entryTerm, { table, op, args }]] of entries.entries()) {
    tables.begin({ index: at + 1, term: entryTerm })
    tables.byName.get(table)?.apply(op, args, { timestampMs: 0 })
  }
  expect(tables.tables.losses.early.term).toBe(earlyTerm)
})

test('deleting a topic removes only its own queue locks', () => {
  const { locks, topics } = nodeTables().tables
  locks.apply('lock', ['CG', 'c1', ['T@0', 'T@1', 'Other@0']])
  const { op, args } = topics.commands.delete('T')
  topics.apply(op, args, { timestampMs: 0 })
  expect([...locks.rows()]).toEqual([['CG@Other@0', 'c1']])
})

test.each([true, false])(
  'deleting a group removes its popped batches only together with its offsets: %s',
  (withOffsets) => {
    const { groups, poppedBatches } = nodeTables().tables
    const popped = { popTimeMs: 1, invisibleMs: 1, from: -1, next: 1, offsets: [0] }
    poppedBatches.apply('apply', [[popChanges.pop({ topic: 'T', group: 'CG', queueId: 0, ...popped })]])
    const { op, args } = groups.commands.delete('CG', withOffsets)
    groups.apply(op, args, { timestampMs: 0 })
    expect([...poppedBatches.all()]).toHaveLength(withOffsets ? 0 : 1)
  },
)

test.each(['topic', 'group'])('a recreated %s does not inherit an offset committed after its deletion', (kind) => {
  const tables = nodeTables()
  const apply = ({ table, op, args }: Command): void => {
    tables.byName.get(table)?.apply(op, args, { timestampMs: 0 })
  }
  const { topics, groups, offsets } = tables.tables
  const commit = offsetCommands.commit([{ topic: 'T', group: 'CG', offsets: new Map([[0, 9]]) }])
  const [create, remove] =
    kind === 'topic'
      ? [topics.commands.create(topicConfig('T')), topics.commands.delete('T')]
      : [groups.commands.create(subscriptionGroup('CG')), groups.commands.delete('CG', true)]
  for (const command of [topics.commands.create(topicConfig('T')), groups.commands.create(subscriptionGroup('CG'))]) {
    apply(command)
  }
  apply(commit)
  expect(offsets.get('T', 'CG', 0)).toBe(9)
  for (const command of [remove, commit, create]) apply(command)
  expect(offsets.get('T', 'CG', 0)).toBeUndefined()
})
