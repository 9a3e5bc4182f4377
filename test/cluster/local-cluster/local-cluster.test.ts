import { appendFileSync, chmodSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { readBrokerOptions } from '../../../src/broker/foundation/config/options.ts'
import {
  makeClusterDirectory,
  readTopology,
  withUserSettings,
  writeNodeProperties,
  localNamesrvOptions,
} from '../../../src/local-cluster/cluster-directory.ts'
import { present } from '../../../src/lib/assert.ts'
import { describeCluster, describeClusterJson, modeMismatchWarnings } from '../../../src/cli/support/cluster-report.ts'
import {
  checkNamesrvPort,
  chooseTopology,
  nodeKey,
  planCluster,
  planNewNode,
  portsFrom,
  type ClusterRequest,
  type NodePlan,
} from '../../../src/local-cluster/cluster-plan.ts'
import { statusEvents } from '../../../src/local-cluster/supervisor.ts'
import { restartDelayMs } from '../../../src/lib/restart-backoff.ts'
import { isServing } from '../../../src/local-cluster/readiness.ts'
import { formatProperties, parseProperties } from '../../../src/lib/properties.ts'
import { LiveOptions } from '../../../src/namesrv/live-options.ts'
import { nodeTextFiles } from '../../../src/namesrv/text-files.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { machine } from '../../support/machine.ts'

const request: ClusterRequest = {
  nodes: 3,
  brokers: 1,
  dir: '/data',
  flush: 'sync',
  replication: 'sync',
  clusterName: 'DefaultCluster',
  ports: portsFrom(10_911),
}
describe('local cluster plan', () => {
  test('spaces ports 10 apart within a group and 100 apart between groups', () => {
    const plans = planCluster({ ...request, brokers: 2 })
    expect(plans.map(({ broker, id, ports }) => [broker, id, ports.client, ports.peer])).toEqual([
      ['broker-a', 'n0', 10_911, 10_912],
      ['broker-a', 'n1', 10_921, 10_922],
      ['broker-a', 'n2', 10_931, 10_932],
      ['broker-b', 'n0', 11_011, 11_012],
      ['broker-b', 'n1', 11_021, 11_022],
      ['broker-b', 'n2', 11_031, 11_032],
    ])
    const largest = planCluster({ ...request, nodes: 7, brokers: 26 }).flatMap(({ ports }) => [
      ports.client,
      ports.peer,
    ])
    expect(new Set(largest).size).toBe(largest.length)
  })

  test.each([1, 3])('writes properties that a broker accepts without warnings (%i nodes)', (nodes) => {
    for (const plan of planCluster({ ...request, nodes, flush: 'async', replication: 'async' })) {
      const file = parseProperties(formatProperties(plan.properties), 'f')
      const { options, warnings } = readBrokerOptions(file, machine)
      expect(warnings).toEqual([])
      expect(options).toMatchObject({
        brokerName: 'broker-a',
        nodeId: plan.id,
        flushDiskType: 'ASYNC_FLUSH',
        raftReplication: 'async',
        advertised: { host: '127.0.0.1', port: plan.ports.client },
        storePathRootDir: `/data/broker-a/${plan.id}/store`,
      })
      expect(options.peers).toHaveLength(nodes)
    }
  })

  test("preserves a node's custom settings and rewrites its addresses and peers", () => {
    const dir = temporaryDirectory()
    const planned = (port: number): NodePlan => {
      const [plan] = planCluster({ ...request, flush: undefined, dir, ports: portsFrom(port) })
      if (plan === undefined) throw new Error('expected a node')
      return plan
    }
    const before = planned(10_911)
    expect(withUserSettings(before)).toBe(before)
    const file = writeNodeProperties(before, '127.0.0.1:9876')
    appendFileSync(file, 'maxMessageSize=1024\nenablePropertyFilter=false\nflushDiskType=ASYNC_FLUSH\n')
    writeNodeProperties(withUserSettings(planned(20_911)), '127.0.0.1:9877')
    const now = new Map(parseProperties(readFileSync(file, 'utf8'), file).entries.map(({ key, value }) => [key, value]))
    expect(now.get('maxMessageSize')).toBe('1024')
    expect(now.get('enablePropertyFilter')).toBe('false')
    expect([now.get('listenPort'), now.get('namesrvAddr')]).toEqual(['20911', '127.0.0.1:9877'])
    // The mode in the file applies only to a new group; afterwards it comes from the log.
    expect(now.has('flushDiskType')).toBe(false)
  })

  test.skipIf(process.platform === 'win32')("preserves the permissions of a node's properties file", () => {
    const [plan] = planCluster({ ...request, dir: temporaryDirectory() })
    if (plan === undefined) throw new Error('expected a node')
    const file = writeNodeProperties(plan, '127.0.0.1:9876')
    chmodSync(file, 0o600)
    writeNodeProperties(withUserSettings(plan), '127.0.0.1:9876')
    expect(statSync(file).mode & 0o777).toBe(0o600)
  })

  test('moves a generated metrics port with --port, and keeps one that the user chose', () => {
    const dir = temporaryDirectory()
    const planAt = (port: number) => present(planCluster({ ...request, dir, ports: portsFrom(port) })[0], 'a node')
    const metricsPort = () => withUserSettings(planAt(20_000)).properties.get('metricsPromExporterPort')
    const file = writeNodeProperties(planAt(10_911), 'namesrv:1')
    expect(metricsPort()).toBe('20003')
    writeFileSync(file, readFileSync(file, 'utf8').replace('10914', '5557'))
    expect(metricsPort()).toBe('5557')
  })

  test('adds a .gitignore only to a directory that it creates', () => {
    const project = temporaryDirectory()
    const directory = join(project, '.raftmq')
    makeClusterDirectory(directory)
    makeClusterDirectory(project)
    expect(readFileSync(join(directory, '.gitignore'), 'utf8')).toBe('*\n')
    expect(readdirSync(project)).toEqual(['.raftmq'])
  })

  test("preserves runtime changes to the name server's configuration, except its port", () => {
    const dir = temporaryDirectory()
    new LiveOptions({ files: nodeTextFiles, options: localNamesrvOptions(dir, 1) }).change('orderMessageEnable=true')
    expect(localNamesrvOptions(dir, 2)).toMatchObject({ orderMessageEnable: true, listenPort: 2 })
  })

  test('rejects invalid sizes and ports', () => {
    expect(() => planCluster({ ...request, nodes: 8 })).toThrow('nodes must be an integer from 1 to 7, got 8')
    expect(() => planCluster({ ...request, nodes: 2.5 })).toThrow('nodes must be an integer from 1 to 7, got 2.5')
    expect(() => planCluster({ ...request, brokers: 0 })).toThrow('brokers must be an integer from 1 to 26, got 0')
    expect(() => planCluster({ ...request, ports: portsFrom(65_530) })).toThrow('port 65551 for broker-a exceeds 65535')
  })

  test('rejects a name server port that a node uses', () => {
    const plans = planCluster(request)
    expect(() => checkNamesrvPort(plans, 9_876)).not.toThrow()
    for (const port of [10_921, 10_922]) {
      expect(() => checkNamesrvPort(plans, port)).toThrow(
        `name server port ${port} is also assigned to broker-a n1; choose another --namesrv-port or --port`,
      )
    }
  })

  test('enables the VIP channel only if its port is free', () => {
    const close = planCluster({
      ...request,
      ports: (_, node) => ({ client: 20_000 + 2 * node, peer: 20_001 + 2 * node }),
    })
    expect(close.map(({ properties }) => properties.get('vipChannel'))).toEqual(['false', 'false', 'false'])
    expect(planCluster(request).some(({ properties }) => properties.has('vipChannel'))).toBe(false)
  })

  test('keeps the topology of an existing directory', () => {
    const found = { nodes: 5, brokers: 2, removed: ['broker-a/n1'] }
    expect(chooseTopology({}, undefined, 'd')).toEqual({ nodes: 3, brokers: 1, removed: [] })
    expect(chooseTopology({}, found, 'd')).toEqual(found)
    expect(chooseTopology({ nodes: 5 }, { ...found, removed: [] }, 'd')).toEqual({ ...found, removed: [] })
    expect(() => chooseTopology({ nodes: 3 }, found, 'd')).toThrow('d contains a cluster with --nodes 5 --brokers 2')
    expect(() => chooseTopology({ brokers: 3 }, found, 'd')).toThrow('d contains a cluster with --nodes 5 --brokers 2')
  })

  test('does not count removed nodes', () => {
    const found = { nodes: 5, brokers: 1, removed: ['broker-a/n4', 'broker-a/n0'] }
    expect(chooseTopology({ nodes: 3 }, found, 'd')).toEqual(found)
    expect(chooseTopology({ nodes: 4 }, found, 'd')).toEqual({ ...found, nodes: 6 })
    expect(() => chooseTopology({ nodes: 2 }, found, 'd')).toThrow('d contains a cluster with --nodes 3 --brokers 1')
    expect(() =>
      chooseTopology(
        { nodes: 7 },
        { ...found, nodes: 6, removed: [...found.removed, 'broker-a/n1', 'broker-a/n2'] },
        'd',
      ),
    ).toThrow(
      'cannot grow the groups in d to 7 nodes: a local group is limited to 10 node IDs, including removed nodes',
    )
    const plans = planCluster({ ...request, ...chooseTopology({ nodes: 5 }, found, 'd') })
    expect(plans.map(({ id }) => id)).toEqual(['n1', 'n2', 'n3', 'n5', 'n6'])
    expect(plans[0]?.properties.get('dLegerPeers')).toBe(
      'n1-127.0.0.1:10922;n2-127.0.0.1:10932;n3-127.0.0.1:10942;n5-127.0.0.1:10962;n6-127.0.0.1:10972',
    )
  })

  test('brings every group to the requested size after removals', () => {
    const found = { nodes: 3, brokers: 2, removed: ['broker-b/n1'] }
    const shape = chooseTopology({ nodes: 3 }, found, 'd')
    expect(
      planCluster({ ...request, ...shape })
        .map(nodeKey)
        .join(' '),
    ).toBe('broker-a/n0 broker-a/n1 broker-a/n2 broker-b/n0 broker-b/n2 broker-b/n3')
    expect(chooseTopology({ nodes: 3 }, shape, 'd')).toEqual(shape)
  })

  test('grows an existing group, unless it is a single node without a peer port', () => {
    const found = { nodes: 3, brokers: 1, removed: [] }
    expect(chooseTopology({ nodes: 5 }, found, 'd')).toEqual({ ...found, nodes: 5 })
    expect(() => chooseTopology({ nodes: 3 }, { ...found, nodes: 1 }, 'd')).toThrow(
      'd contains a cluster with --nodes 1',
    )
  })

  test("lists the current members and itself in a joining node's file", () => {
    const [first, ...others] = planCluster(request)
    if (first === undefined) throw new Error('expected a node')
    const joining = planNewNode([first, ...others], 'n3', { client: 1, peer: 2 })
    expect(joining.dir).toBe(first.dir.replace(/n0$/, 'n3'))
    expect(joining.properties.get('dLegerPeers')).toBe(`${first.properties.get('dLegerPeers')};n3-127.0.0.1:2`)
    expect(joining.properties.get('dLegerSelfId')).toBe('n3')
    expect(joining.properties.get('brokerName')).toBe(first.properties.get('brokerName'))
  })
})

type Status = Parameters<typeof isServing>[0][number]['status']

type Mode = Exclude<Status, undefined>['mode']

const strict = { flush: 'sync', replication: 'sync' } as const
const status = (role: 'leader' | 'follower', isReady: boolean, mode: Mode = strict): Status => ({
  role,
  term: 1,
  leader: 'n0',
  isReady,
  mode,
  isDiskFull: false,
})
const group = (broker: string, ...all: Status[]) => all.map((one) => ({ plan: { broker }, status: one }))

describe('local cluster', () => {
  test('is ready when every node is up and every group has a ready leader', () => {
    const up = group('a', status('leader', true), status('follower', true))
    expect(isServing(up)).toBe(true)
    expect(isServing([...up, ...group('b', status('leader', false), status('follower', true))])).toBe(false)
    expect(isServing([...up, ...group('b', status('follower', true), status('follower', true))])).toBe(false)
    expect(isServing([...up, ...group('b', status('leader', true), undefined)])).toBe(false)
    expect(isServing([...up, ...group('b', status('leader', true, null))])).toBe(false)
  })

  test('reports leader changes after start-up, and disk-full changes at any time', () => {
    const follower = {
      role: 'follower',
      term: 1,
      leader: 'n1',
      isReady: true,
      mode: strict,
      isDiskFull: false,
    } as const
    const full = { ...follower, isDiskFull: true }
    const leader = { ...follower, role: 'leader', term: 2 } as const
    expect(statusEvents(follower, leader, true)).toEqual(['became leader (term 2)'])
    expect(statusEvents(follower, leader, false)).toEqual([])
    expect(statusEvents(leader, leader, true)).toEqual([])
    expect(statusEvents(undefined, full, false)).toEqual(['is rejecting writes because its disk is full'])
    expect(statusEvents(full, full, true)).toEqual([])
    expect(statusEvents(full, follower, true)).toEqual(['is accepting writes again; disk space is available'])
  })

  test('names cluster.json when it is corrupt', () => {
    const dir = temporaryDirectory()
    expect(readTopology(dir)).toBeUndefined()
    writeFileSync(join(dir, 'cluster.json'), '')
    expect(() => readTopology(dir)).toThrow(`${join(dir, 'cluster.json')} is corrupt`)
  })

  test('restarts a node immediately, with backoff after repeated crashes', () => {
    expect([0, 1, 2, 3, 4, 5, 6, 7, 60].map(restartDelayMs)).toEqual([0, 0, 200, 400, 800, 1600, 3200, 5000, 5000])
  })

  test('describes itself as one line of JSON and as text', () => {
    const plans = planCluster(request)
    const nodes = plans.map((plan, at) => ({
      plan,
      pid: 100 + at,
      status: status(at === 1 ? 'leader' : 'follower', true),
    }))
    const cluster = { namesrv: '127.0.0.1:9876', nodes, dir: '/data', topology: { nodes: 3, brokers: 1, removed: [] } }
    const json = describeClusterJson(cluster)
    expect(json).not.toContain('\n')
    expect(JSON.parse(json)).toEqual({
      namesrv: '127.0.0.1:9876',
      groups: [{ broker: 'broker-a', flush: 'sync', replication: 'sync' }],
      nodes: [
        {
          broker: 'broker-a',
          id: 'n0',
          pid: 100,
          address: '127.0.0.1:10911',
          metrics: '127.0.0.1:10914',
          role: 'follower',
        },
        {
          broker: 'broker-a',
          id: 'n1',
          pid: 101,
          address: '127.0.0.1:10921',
          metrics: '127.0.0.1:10924',
          role: 'leader',
        },
        {
          broker: 'broker-a',
          id: 'n2',
          pid: 102,
          address: '127.0.0.1:10931',
          metrics: '127.0.0.1:10934',
          role: 'follower',
        },
      ],
    })
    const text = describeCluster(cluster)
    expect(text).toContain('1 broker group with 3 nodes (sync flush, sync replication)')
    expect(text).toContain('kill -9 101\n')
    expect(text).toContain('npx raftmq produce -n 127.0.0.1:9876 -t demo')
    // One node has been removed.
    expect(describeCluster({ ...cluster, nodes: nodes.slice(1) })).toContain('1 broker group with 2 nodes (')
  })

  test("reports each group's stored mode and the options that it overrides", () => {
    const plans = planCluster({ ...request, nodes: 1, brokers: 2 })
    const cluster = (...modes: readonly Mode[]) => ({
      namesrv: '127.0.0.1:9876',
      nodes: plans.map((plan, at) => ({ plan, pid: 1, status: status('leader', true, modes[at]) })),
      dir: '/data',
      topology: { nodes: 1, brokers: 2, removed: [] },
    })
    const mode = { flush: 'async', replication: 'sync' } as const
    const uniform = cluster(mode, mode)
    expect(describeCluster(uniform)).toContain('2 broker groups with 1 node (async flush, sync replication)\n')
    const mixed = cluster(strict, mode)
    expect(describeCluster(mixed)).toContain(
      '(broker-a sync flush, sync replication; broker-b async flush, sync replication)\n',
    )
    expect(modeMismatchWarnings(mixed, {})).toEqual([])
    expect(modeMismatchWarnings(mixed, { flush: 'async', replication: 'sync' })).toEqual([
      '--flush async applies only to new groups; broker-a uses sync flush, sync replication. ' +
        'To change it: npx raftmq mode set -n 127.0.0.1:9876 --broker broker-a --flush async',
    ])
  })
})
