import { describe, expect, onTestFinished, test } from 'vitest'
import { register } from '../../src/cli/commands/cluster/doctor.ts'
import { register as mode } from '../../src/cli/commands/cluster/mode.ts'
import { diagnose } from '../../src/tools/doctor/diagnose.ts'
import type { ObservedNamesrv, ObservedNode } from '../../src/tools/doctor/observe.ts'
import { statusOf } from '../support/node-status.ts'
import { runWith } from '../support/terminal.ts'
import { until } from '../support/until.ts'
import { startCluster } from '../support/cluster.ts'

interface Change extends Partial<ObservedNode> {
  readonly rows?: Readonly<Record<string, string>>
  readonly settings?: Readonly<Record<string, string>>
}

function node(index: number, { rows, settings, ...fields }: Change = {}): ObservedNode {
  const runtime = {
    nodeId: `n${index}`,
    role: index === 0 ? 'leader' : 'follower',
    leader: 'n0',
    voters: 'n0,n1,n2',
    version: '1.0.0',
    fsyncP50Ms: '1',
    fsyncP99Ms: '5',
    hasClusterSecret: 'true',
    ...rows,
  }
  const config = {
    brokerName: 'a',
    brokerIP1: `10.0.0.${index + 1}`,
    namesrvAddr: index === 0 ? 'x:1;y:1' : 'y:1;x:1',
    fileReservedTime: '72',
    stableAddress: 'lb:1',
    authorizationEnabled: 'true',
    'tls.server.mode': 'enforcing',
    ...settings,
  }
  return {
    brokerName: 'a',
    cluster: 'c',
    brokerId: index,
    address: `10.0.0.${index + 1}:10911`,
    error: undefined,
    status: statusOf(runtime),
    config: new Map(Object.entries(config)),
    isOpen: false,
    stableAddressGroup: 'a',
    clockOffset: { minMs: -2, maxMs: 2 },
    ...fields,
  }
}

/** The checks that do not pass when the first node and the name server are changed. */
function failures(change: Change, namesrv: Partial<ObservedNamesrv> = {}): Record<string, string> {
  const healthy = { address: 'x:1', error: undefined, config: undefined, isOpen: false, rejected: [] }
  const results = diagnose({
    nowMs: 0,
    problems: [],
    moves: [],
    namesrvs: [{ ...healthy, groups: new Map([['a', 3]]), ...namesrv }],
    nodes: [node(0, change), node(1), node(2)],
  })
  return Object.fromEntries(results.filter(({ status }) => status !== 'ok').map(({ check, status }) => [check, status]))
}

/** The status of the check of addresses when n2 is unreachable, and the leader has these followers. */
function statusWith(...ids: string[]): string | undefined {
  const followers = ids.map((id) => ({
    id,
    matchIndex: 1,
    lagEntries: 0,
    lagBytes: 0,
    lastContactMs: 1,
    state: 'replicate',
  }))
  const nodes = [node(0, { rows: { followers: JSON.stringify(followers) } }), node(1), node(2, { status: undefined })]
  const results = diagnose({ nowMs: 0, problems: [], moves: [], namesrvs: [], nodes })
  return results.find(({ check }) => check === 'advertised addresses')?.status
}

describe('checks', () => {
  test('blames name resolution, not closed ports, if a node cannot resolve its peers', () => {
    const dialFailures = JSON.stringify([{ peer: 'n2', reason: 'getaddrinfo EAI_AGAIN mq3' }])
    const nodes = [node(1, { rows: { leader: '', dialFailures } })]
    const results = diagnose({ nowMs: 0, problems: [], moves: [], namesrvs: [], nodes })
    const text = JSON.stringify(results.find(({ check }) => check === 'replication'))
    expect(text).toContain('a n1 cannot resolve the name of peer n2')
    expect(text).not.toContain('ports')
  })

  test.each<[string, Change, Record<string, string>]>([
    ['a healthy cluster', {}, {}],
    ['a loopback address', { address: '127.0.0.1:10911' }, { 'advertised addresses': 'error' }],
    ['an unreachable leader', { status: undefined }, { 'advertised addresses': 'error', replication: 'error' }],
    ['a dead balancer', { stableAddressGroup: undefined }, { 'advertised addresses': 'error' }],
    ['a missing voter', { rows: { voters: 'n0,n1,n2,n3' } }, { replication: 'error' }],
    [
      'a power loss',
      { rows: { losses: '[{"term":2,"maxBytes":9,"isUnclean":true}]' } },
      { 'lost messages': 'warning' },
    ],
    ['a failover that lost nothing', { rows: { losses: '[{"term":2,"maxBytes":9,"found":{"messages":0}}]' } }, {}],
    ['a clock 2 s ahead', { clockOffset: { minMs: 2000, maxMs: 2004 } }, { 'clock skew': 'warning' }],
    ['a clock 9 s behind', { clockOffset: { minMs: -9004, maxMs: -9000 } }, { 'clock skew': 'error' }],
    ['a slow response', { clockOffset: { minMs: -10, maxMs: 9000 } }, {}],
    ['a throttled node', { rows: { 'cpu.throttledPercent': '80', 'cpu.limitCores': '0.1' } }, { CPU: 'warning' }],
    ['a limit that is rarely reached', { rows: { 'cpu.throttledPercent': '4', 'cpu.limitCores': '1' } }, {}],
    ['a saturated event loop', { rows: { 'cpu.busyPercent': '100', 'cpu.delayMs': '30' } }, { CPU: 'warning' }],
    ['a busy event loop that keeps up', { rows: { 'cpu.busyPercent': '98', 'cpu.delayMs': '1' } }, {}],
    [
      'a node that times out',
      { status: undefined, errorCode: 'CLIENT_TIMEOUT' },
      { CPU: 'error', replication: 'error' },
    ],
    ['a node that is busy', { status: undefined, responseCode: 2 }, { CPU: 'error', replication: 'error' }],
    [
      'no stable address',
      { settings: { stableAddress: '' } },
      { 'stock clients': 'warning', 'configuration drift': 'error' },
    ],
    ['a slow disk', { rows: { fsyncP99Ms: '900' } }, { 'fsync latency': 'warning' }],
    ['an unusable disk', { rows: { fsyncP50Ms: '900' } }, { 'fsync latency': 'error' }],
    ['no flush yet', { rows: { fsyncP50Ms: '' } }, { 'fsync latency': 'skipped' }],
    ['a full disk', { rows: { diskFull: 'true' } }, { 'disk space': 'error' }],
    ['another retention', { settings: { fileReservedTime: '1' } }, { 'configuration drift': 'warning' }],
    [
      'a file that the group overrides',
      { rows: { overriddenSettings: '{"fileReservedTime":"1"}' } },
      { 'configuration drift': 'warning' },
    ],
    ['another version', { rows: { version: '0.9.0' } }, { 'configuration drift': 'warning' }],
    ['an open client port', { isOpen: true }, { 'unauthenticated ports': 'error' }],
    ['an open port on loopback', { isOpen: true, settings: { bindAddress: '127.0.0.1' } }, {}],
    [
      'an open peer port',
      { rows: { hasClusterSecret: 'false' }, settings: { 'tls.server.mode': 'permissive' } },
      { 'configuration drift': 'warning', 'unauthenticated ports': 'error' },
    ],
    [
      'authorization on some nodes only',
      { settings: { authorizationEnabled: 'false' } },
      { 'configuration drift': 'error', 'unauthenticated ports': 'warning' },
    ],
  ])('%s', (_case, change, expected) => {
    expect(failures(change)).toEqual(expected)
  })

  test.each([
    ['1.0.0', /^Run "raftmq config set fileReservedTime=1 --broker a"/],
    ['0.9.0', /^Finish the rolling upgrade/],
  ])('the fix for a setting that differs on a node of version %s matches %s', (version, fix) => {
    const nodes = [node(0, { rows: { version }, settings: { fileReservedTime: '1' } }), node(1), node(2)]
    const results = diagnose({ nowMs: 0, problems: [], moves: [], namesrvs: [], nodes })
    const findings = results.flatMap((result) => result.findings)
    expect(findings.find(({ problem }) => problem.startsWith('fileReservedTime differs'))?.fix).toMatch(fix)
  })

  test.each([
    ['fileReservedTime', '72', '1', 'run "raftmq config set fileReservedTime=1 --broker a"'],
    ['flushDiskType', 'ASYNC_FLUSH', 'SYNC_FLUSH', 'run "raftmq mode set --flush sync --broker a"'],
    ['raftReplication', 'sync', 'async', 'run "raftmq mode set --replication async --broker a"'],
    ['messageDelayLevel', '1s', '2s', 'only when all files get a new value'],
  ])('names %s if it is %s, and %s in every file', (key, value, inFiles, fix) => {
    const change = { settings: { [key]: value }, rows: { overriddenSettings: JSON.stringify({ [key]: inFiles }) } }
    const nodes = [0, 1, 2].map((index) => node(index, change))
    const results = diagnose({ nowMs: 0, problems: [], moves: [], namesrvs: [], nodes })
    expect(results.find(({ check }) => check === 'configuration drift')?.findings).toMatchObject([
      { problem: `${key} is ${value} in a, but ${inFiles} according to its files`, fix: expect.stringContaining(fix) },
    ])
  })

  test('an unreachable node is an error only while it is a member', () => {
    expect([statusWith('n1', 'n2'), statusWith('n1')]).toEqual(['error', 'warning'])
  })

  test.each([
    ['127.0.0.1:9876', 'warning'],
    ['10.0.0.1:9876', 'error'],
  ])('open nodes that advertise loopback, as with Compose, and a name server at %s: %s', (address, status) => {
    const nodes = [0, 1, 2].map((index) => node(index, { isOpen: true, address: `127.0.0.1:${10_921 + index}` }))
    const namesrv = { address, error: undefined, config: undefined, isOpen: true, rejected: [], groups: new Map() }
    const results = diagnose({ nowMs: 0, problems: [], moves: [], namesrvs: [namesrv], nodes })
    expect(results.find(({ check }) => check === 'unauthenticated ports')?.status).toBe(status)
  })

  test('name servers that are open, down or incomplete', () => {
    expect(failures({}, { isOpen: true })).toEqual({ 'unauthenticated ports': 'error' })
    expect(failures({}, { error: 'refused' })).toEqual({ 'name servers': 'error' })
    expect(failures({}, { groups: new Map([['a', 2]]) })).toEqual({ 'name servers': 'error' })
  })
})

const doctor = (namesrv: string) => runWith([register])(['doctor', '-n', namesrv])

test('passes a local cluster, and fails with a fix once a name server is unreachable', async () => {
  const cluster = await startCluster()
  onTestFinished(() => cluster.close())
  const { out } = await until('a healthy cluster', async () => {
    const outcome = await doctor(cluster.namesrv)
    return /^ok +replication/m.test(outcome.out) && outcome
  })
  for (const check of [
    'name servers',
    'advertised addresses',
    'clock skew',
    'configuration drift',
    'unauthenticated',
  ]) {
    expect(out).toMatch(new RegExp(`^ok +${check}`, 'm'))
  }
  const broken = await doctor(`127.0.0.1:1;${cluster.namesrv}`)
  expect(broken.out).toMatch(/error: name server 127\.0\.0\.1:1 is unreachable.*\n +fix: Start it/)
  expect(broken.error).toMatch(/^found \d+ error/)
})

test('names a durability mode that differs from the files, until its command has been run', async () => {
  const cluster = await startCluster({ flush: 'sync' })
  onTestFinished(() => cluster.close())
  const setFlush = (flush: string) =>
    until(`the flush mode is ${flush}`, async () => {
      const { error } = await runWith([mode])(['mode', 'set', '--flush', flush, '-n', cluster.namesrv])
      return error === undefined
    })
  const reports = (pattern: RegExp) =>
    until(`${pattern}`, async () => pattern.test((await doctor(cluster.namesrv)).out))
  await setFlush('async')
  await reports(/flushDiskType is ASYNC_FLUSH in .*\n.*raftmq mode set --flush sync --broker/)
  await setFlush('sync')
  await reports(/^ok +configuration drift/m)
})
