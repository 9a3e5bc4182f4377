import { expect, test } from 'vitest'
import { userCommands } from '../../../../src/broker/foundation/auth/users.ts'
import { clusterCommands } from '../../../../src/broker/foundation/cluster/cluster-state.ts'
import { decide, type Surroundings } from '../../../../src/broker/foundation/cluster/founding.ts'
import { MetadataCopier } from '../../../../src/broker/foundation/cluster/metadata-copier.ts'
import { clusterOperations } from '../../../../src/broker/foundation/cluster/operations.ts'
import type { GroupStatus } from '../../../../src/broker/foundation/cluster/shapes.ts'
import { trusted } from '../../../../src/broker/foundation/common/commands.ts'
import { chargedTo, type Command } from '../../../../src/broker/foundation/common/ports.ts'
import { definitionCommands } from '../../../../src/broker/management/definitions/definitions-table.ts'
import { present } from '../../../../src/lib/assert.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { detachedTables } from '../../../support/tables.ts'

function group() {
  const state = detachedTables(new ManualClock())
  const { clusterState } = state.tables
  let index = 0
  function apply({ table, op, args, owner = '' }: Command): unknown {
    state.begin({ index: ++index, term: 1 })
    state.owners.chargeTo(owner)
    const result = state.byName.get(table)?.apply(op, args, { timestampMs: 0 })
    state.owners.chargeTo('')
    return result
  }
  const position = () => present(clusterState.position, 'a position')
  const rows = () => Array.from(clusterState.shared.idsAfter(''), (id) => clusterState.shared.read(id))
  return { ...state.tables, owners: state.owners, apply, position, rows }
}
type Group = ReturnType<typeof group>

/** The metadata group `a`, and `b` with a copy. */
function pair(): [Group, Group] {
  const a = group()
  const b = group()
  a.apply(clusterCommands.found({ ownName: 'a', clusterId: 'id', logId: 'log-a' }))
  b.apply(clusterCommands.beginCopy({ stamp: '', ownName: 'b', position: a.position() }))
  b.apply(clusterCommands.cache('', [], a.position()))
  return [a, b]
}

/** Returns the size of each page. */
function copyChanges(from: Group, to: Group): number[] {
  const sizes: number[] = []
  for (let after = ''; to.position().stamp !== from.position().stamp;) {
    const { stamp } = to.position()
    const { rows, reached } = present(from.clusterState.changesSince(stamp, after), 'the changes')
    expect(to.apply(clusterCommands.cache(stamp, rows, reached, after === ''))).toBe(true)
    after = reached === undefined ? (rows.at(-1)?.id ?? '') : ''
    sizes.push(rows.length)
  }
  return sizes
}

const create = (username: string, password = 'p'): Command =>
  userCommands.create({ user: { username, password, userType: 'Normal', userStatus: 'enable' }, isBySuper: true })

test('changes are copied in bounded pages, also those of one large entry, and cost only their own rows', () => {
  const [a, b] = pair()
  const keys = Array.from({ length: 2_500 }, (_, at) => `topic:t${at}`)
  for (const key of keys) a.apply(definitionCommands.define({ key, variant: { revision: 1, config: '{}' } }))
  expect(copyChanges(a, b)).toEqual([1_000, 1_000, 500])
  a.apply(create('one'))
  expect(copyChanges(a, b)).toEqual([1])
  a.apply(definitionCommands.forget(keys.slice(1)))
  expect(copyChanges(a, b)).toEqual([1_000, 1_000, 499])
  for (let at = 0; at < 9; at++) {
    a.apply(definitionCommands.define({ key: `group:g${at}`, variant: { revision: 1, config: 'x'.repeat(300_000) } }))
  }
  expect(copyChanges(a, b)).toEqual([3, 3, 3])
  expect(b.rows()).toEqual(a.rows())
})

test('a full copy ends at a position whose rows it has, although they changed meanwhile', async () => {
  const [a] = pair()
  const b = group()
  const { shared } = a.clusterState
  const start = a.position()
  const call = async <Result>(_name: string, { name }: { readonly name: string }): Promise<Result> => {
    if (name !== clusterOperations.readMetadataRows.name) {
      return trusted({ page: a.clusterState.changesSince(start.stamp, '') })
    }
    a.apply(create('before the page'))
    const page = shared.page(shared.idsAfter(''))
    a.apply(create('after the page'))
    return trusted(page)
  }
  const proposals = { command: async <Result>(command: Command<Result>): Promise<Result> => trusted(b.apply(command)) }
  const deps = { ...b, otherGroups: { call }, proposals, identity: { brokerName: 'b' }, log: silentLog }
  await new MetadataCopier(fakeDeps(deps), () => expect.unreachable()).join('a', start, '')
  expect([b.position(), b.rows()]).toEqual([a.position(), a.rows()])
})

test('the journal is bounded', () => {
  const [a, b] = pair()
  for (let at = 0; at < 14_000; at++) a.apply(create(`u${at}`))
  expect(a.clusterState.changesSince(b.position().stamp, '')).toBeUndefined()
})

test('a cached row has the owner of the original, even if it has not grown', () => {
  const [a, b] = pair()
  a.apply(chargedTo('first', create('u')))
  copyChanges(a, b)
  a.apply(userCommands.delete({ username: 'u', isBySuper: true }))
  a.apply(chargedTo('second', create('u')))
  copyChanges(a, b)
  expect([b.owners.ownerOf('users', 'u'), b.owners.discrepancies()]).toEqual(['second', []])
})

test('after a handover the old group refuses changes, and the new one accepts them once it has every earlier change', () => {
  const [a, b] = pair()
  const { stamp } = b.position()
  a.apply(create('before'))
  a.apply(clusterCommands.handOver('b', 'log-b'))
  for (const one of [a, b]) expect(one.clusterState.refusal).toMatchObject({ code: 'BROKER_METADATA_UNAVAILABLE' })
  expect(a.apply(clusterCommands.handOver('c', 'log-c'))).toBe(false)
  copyChanges(a, b)
  expect([b.clusterState.refusal, b.users.has('before')]).toEqual([undefined, true])
  expect(b.apply(clusterCommands.cache(stamp, [{ id: 'users/before', owner: '' }]))).toBe(false)
  b.apply(create('after'))
  expect(copyChanges(b, a)).toEqual([1])
})

test.each(['users/u', 'unknown/u', 'definitions/topic:t'])(
  'a malformed row %s is refused before it reaches the log',
  (id) => {
    expect(() => group().clusterState.shared.check([{ id, owner: '', value: 7 }])).toThrow(
      'cannot read the cluster-wide row',
    )
  },
)

const unfounded: GroupStatus = {
  logId: '',
  isSource: false,
  hasSource: false,
  isPristine: false,
  isRemoved: false,
  configuredSource: '',
}

test.each<[string, Partial<Surroundings>, string]>([
  ['is alone', {}, 'found'],
  ['cannot trust the name servers yet', { isListingSettled: false }, 'wait'],
  ['sees a group without a leader', { silent: new Map([['c', 'is unreachable']]) }, 'wait'],
  ['sees a new group whose name sorts first', { statuses: new Map([['a', unfounded]]) }, 'wait'],
  ['sees a new group whose name sorts last', { statuses: new Map([['c', unfounded]]) }, 'found'],
  [
    'sees a group that is to found the cluster',
    { statuses: new Map([['c', { ...unfounded, configuredSource: 'c' }]]) },
    'wait',
  ],
  ['is named by the other group', { statuses: new Map([['a', { ...unfounded, configuredSource: 'b' }]]) }, 'found'],
  ['names another group', { configuredSource: 'c' }, 'wait'],
  ['names itself', { configuredSource: 'b', isListingSettled: false }, 'found'],
  [
    'has waited long enough for a silent group',
    { silent: new Map([['a', 'is unreachable']]), isWaitOver: true },
    'found',
  ],
  ['has begun to copy a cluster', { configuredSource: 'b', clusterId: 'id' }, 'wait'],
])('a new group that %s', (_title, overrides, kind) => {
  const alone = { ownName: 'b', configuredSource: '', clusterId: undefined, statuses: new Map(), silent: new Map() }
  expect(decide({ ...alone, isListingSettled: true, ...overrides }).kind).toBe(kind)
})
