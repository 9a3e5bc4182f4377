/** Name server requests over real sockets. */
import { describe, expect, onTestFinished, test } from 'vitest'
import { groupHostsLookup, listedMaster, routeLookup } from '../../src/gateway/remoting/route-lookup.ts'
import { type Clock, nextTurn, systemClock } from '../../src/lib/clock.ts'
import { type Log, silentLog } from '../../src/lib/log.ts'
import { parseProperties } from '../../src/lib/properties.ts'
import { Namesrv } from '../../src/namesrv/namesrv.ts'
import { readNamesrvOptions } from '../../src/namesrv/options.ts'
import { KvTable } from '../../src/remoting/bodies/broker.ts'
import { DataVersion } from '../../src/remoting/bodies/data-version.ts'
import { bodyCrc32, RegisterBrokerBody } from '../../src/remoting/bodies/register-broker.ts'
import {
  ClusterInfo,
  GetBrokerMemberGroupResponseBody,
  TopicList,
  TopicRouteData,
} from '../../src/remoting/bodies/route.ts'
import { RemotingClient } from '../../src/remoting/client.ts'
import { RequestCode, ResponseCode } from '../../src/remoting/codes.ts'
import type { RemotingCommand } from '../../src/remoting/command.ts'
import type { HeaderRecord } from '../../src/remoting/fields.ts'
import { encodeCompressed } from '../remoting/compressed-body.ts'
import { MemoryFiles } from './memory-files.ts'
import { untilPasses } from '../support/until.ts'

interface Harness {
  readonly files: MemoryFiles
  readonly invoke: (code: number, header?: HeaderRecord, body?: Buffer, version?: number) => Promise<RemotingCommand>
  readonly namesrv: Namesrv
  readonly address: string
}

async function start(
  config = '',
  files = new MemoryFiles(),
  clock: Clock = systemClock,
  log: Log = silentLog,
): Promise<Harness> {
  const properties = parseProperties(`listenPort=0\nbindAddress=127.0.0.1\n${config}`, 'test')
  const { options } = readNamesrvOptions(properties, { homeDirectory: '/home' })
  const namesrv = new Namesrv({ options, files, clock, log })
  await namesrv.start()
  const address = `127.0.0.1:${namesrv.port}`
  onTestFinished(() => namesrv.close())
  const client = newClient()
  const invoke: Harness['invoke'] = (code, header, body, version) => {
    return client.invoke(address, { code, header, body, version }, 5000)
  }
  return { files, invoke, namesrv, address }
}

function newClient(): RemotingClient {
  const client = new RemotingClient({ clock: systemClock, log: silentLog })
  onTestFinished(() => client.close())
  return client
}

function registerBody(topics: readonly string[], stateVersion = 1, counter = 1): RegisterBrokerBody {
  const table = Object.fromEntries(topics.map((topicName) => [topicName, { topicName, attributes: { '+k': 'a b' } }]))
  return RegisterBrokerBody.read(
    {
      filterServerList: [],
      topicConfigSerializeWrapper: { topicConfigTable: table, dataVersion: { stateVersion, counter, timestamp: 5 } },
    },
    'body',
  )
}

function routeBody(brokerName: string): Buffer {
  return Buffer.from(JSON.stringify({ queueDatas: [{ brokerName, writeQueueNums: 3 }] }))
}

/** A clock controlled through `time`, and a function that triggers the heartbeat expiry scan. */
function manualScan(): { readonly clock: Clock; readonly time: { nowMs: number }; readonly scan: () => void } {
  const time = { nowMs: 0 }
  const alarms: (() => void)[] = []
  const clock: Clock = {
    ...systemClock,
    monotonicMs: () => time.nowMs,
    every(periodMs, run) {
      if (periodMs === 5000) alarms.push(run)
      return { cancel: () => undefined }
    },
  }
  const scan = (): void => {
    for (const alarm of alarms) alarm()
  }
  return { clock, time, scan }
}

const NO_BROKER = 'name server not ready: no broker has registered with it'
const identity = { clusterName: 'cluster', brokerName: 'broker-a', brokerAddr: '10.0.0.1:10911', brokerId: 0 }
const registerHeader = { ...identity, haServerAddr: '10.0.0.1:10912' }
const twoTopics = RegisterBrokerBody.encode(registerBody(['T1', 'T2']))

describe('broker registration', () => {
  test('produces the same routes whether plain or compressed', async () => {
    for (const [compressed, version] of [
      [false, 479],
      [true, 479],
      [true, 401],
    ] as const) {
      const { invoke } = await start()
      const content = registerBody(['T1', 'T2'])
      const body = compressed ? encodeCompressed(content) : RegisterBrokerBody.encode(content)
      const header = { ...registerHeader, compressed, bodyCrc32: bodyCrc32(body) }
      expect(await invoke(RequestCode.REGISTER_BROKER, header, body, version)).toMatchObject({ code: 0 })
      const route = await invoke(RequestCode.GET_ROUTEINFO_BY_TOPIC, { topic: 'T2' })
      expect(TopicRouteData.decode(route.body)).toMatchObject({
        brokerDatas: [{ brokerName: 'broker-a', cluster: 'cluster', brokerAddrs: new Map([[0, '10.0.0.1:10911']]) }],
        queueDatas: [{ brokerName: 'broker-a', perm: 6, readQueueNums: 16, writeQueueNums: 16, topicSysFlag: 0 }],
      })
    }
  })

  test('is logged only for a new member or a role change', async () => {
    const logged: unknown[] = []
    const log: Log = { ...silentLog, info: (fields, text) => text === 'broker registered' && logged.push(fields) }
    const { invoke } = await start('', undefined, undefined, log)
    for (const brokerId of [1, 1, 0, 0]) {
      await invoke(RequestCode.REGISTER_BROKER, { ...registerHeader, brokerId }, twoTopics)
    }
    const logFields = { broker: 'broker-a', address: identity.brokerAddr }
    expect(logged).toEqual([
      { ...logFields, id: 1 },
      { ...logFields, id: 0 },
    ])
  })

  test('is rejected if its body is corrupt', async () => {
    const { invoke } = await start()
    const header = { ...registerHeader, bodyCrc32: bodyCrc32(twoTopics) ^ 1 }
    expect(await invoke(RequestCode.REGISTER_BROKER, header, twoTopics)).toMatchObject({
      code: 1,
      remark: 'crc32 not match',
    })
    const torn = encodeCompressed(registerBody(['T1', 'T2'])).subarray(0, 30)
    const response = await invoke(RequestCode.REGISTER_BROKER, { ...registerHeader, compressed: true }, torn)
    expect([response.code, response.remark]).toEqual([1, expect.stringContaining('the body cannot be decompressed')])
    expect((await invoke(RequestCode.REGISTER_BROKER, registerHeader, Buffer.from('{"a'))).code).toBe(1)
    expect((await invoke(RequestCode.GET_ROUTEINFO_BY_TOPIC, { topic: 'T1' })).remark).toBe(NO_BROKER)
  })

  test('is rejected if a single topic precedes the full registration', async () => {
    const { invoke } = await start()
    const body = RegisterBrokerBody.encode(registerBody(['T1']))
    expect(await invoke(RequestCode.REGISTER_BROKER, registerHeader, body)).toMatchObject({
      code: 1,
      remark: 'register broker failed',
    })
  })

  test('returns the leader address to followers, and the order configuration', async () => {
    const { invoke } = await start()
    await invoke(RequestCode.PUT_KV_CONFIG, { namespace: 'ORDER_TOPIC_CONFIG', key: 'T1', value: 'broker-a:4' })
    await invoke(RequestCode.REGISTER_BROKER, registerHeader, twoTopics)
    const follower = { ...registerHeader, brokerAddr: '10.0.0.2:10911', brokerId: 1 }
    const response = await invoke(RequestCode.REGISTER_BROKER, follower, twoTopics)
    expect(response.fields.toRecord()).toEqual({ masterAddr: '10.0.0.1:10911', haServerAddr: '10.0.0.1:10912' })
    expect(KvTable.decode(response.body).table).toEqual(new Map([['T1', 'broker-a:4']]))
  })

  test('from a stale leader is ignored but reports success, as in RocketMQ', async () => {
    const { invoke } = await start()
    await invoke(RequestCode.REGISTER_BROKER, registerHeader, RegisterBrokerBody.encode(registerBody(['T1', 'T2'], 7)))
    const old = { ...registerHeader, brokerAddr: '10.0.0.9:10911' }
    const response = await invoke(
      RequestCode.REGISTER_BROKER,
      old,
      RegisterBrokerBody.encode(registerBody(['T1', 'T3'], 6)),
    )
    expect([response.code, response.fields.toRecord()]).toEqual([0, {}])
    const route = TopicRouteData.decode((await invoke(RequestCode.GET_ROUTEINFO_BY_TOPIC, { topic: 'T1' })).body)
    expect(route.brokerDatas[0]?.brokerAddrs).toEqual(new Map([[0, '10.0.0.1:10911']]))
  })

  test('is removed when its connection closes', async () => {
    const { invoke, address } = await start()
    const broker = newClient()
    await broker.invoke(address, { code: RequestCode.REGISTER_BROKER, header: registerHeader, body: twoTopics }, 5000)
    expect((await invoke(RequestCode.GET_ROUTEINFO_BY_TOPIC, { topic: 'T1' })).code).toBe(0)
    broker.close()
    await untilPasses(async () => {
      expect((await invoke(RequestCode.GET_ROUTEINFO_BY_TOPIC, { topic: 'T1' })).remark).toBe(NO_BROKER)
    })
  })

  test('is removed by UNREGISTER_BROKER', async () => {
    const { invoke } = await start()
    await invoke(RequestCode.REGISTER_BROKER, registerHeader, twoTopics)
    expect((await invoke(RequestCode.UNREGISTER_BROKER, identity)).code).toBe(0)
    expect(ClusterInfo.decode((await invoke(RequestCode.GET_BROKER_CLUSTER_INFO)).body)).toEqual({
      brokerAddrTable: new Map(),
      clusterAddrTable: new Map(),
    })
  })

  test('expires on heartbeat timeout and closes the connection', async () => {
    const { clock, time, scan } = manualScan()
    const { invoke, address } = await start('', new MemoryFiles(), clock)
    const broker = newClient()
    const header = { ...registerHeader, heartbeatTimeoutMillis: 1000 }
    await broker.invoke(address, { code: RequestCode.REGISTER_BROKER, header, body: twoTopics }, 5000)
    time.nowMs = 900
    await invoke(RequestCode.BROKER_HEARTBEAT, identity)
    time.nowMs = 1900
    scan()
    expect((await invoke(RequestCode.GET_ROUTEINFO_BY_TOPIC, { topic: 'T1' })).code).toBe(0)
    time.nowMs = 1901
    scan()
    expect((await invoke(RequestCode.GET_ROUTEINFO_BY_TOPIC, { topic: 'T1' })).remark).toBe(NO_BROKER)
    await untilPasses(() => expect(broker.existing(address)).toBeUndefined())
  })

  test('survives a name server pause because buffered heartbeats are read first', async () => {
    const { clock, time, scan } = manualScan()
    const { invoke } = await start('', new MemoryFiles(), clock)
    await invoke(RequestCode.REGISTER_BROKER, { ...registerHeader, heartbeatTimeoutMillis: 1000 }, twoTopics)
    const heartbeat = invoke(RequestCode.BROKER_HEARTBEAT, identity)
    // Let the heartbeat reach the server's socket buffer.
    await nextTurn(systemClock)
    time.nowMs = 60_000
    scan()
    await heartbeat
    expect((await invoke(RequestCode.GET_ROUTEINFO_BY_TOPIC, { topic: 'T1' })).code).toBe(0)
  })

  test('QUERY_DATA_VERSION reports whether a new registration is needed', async () => {
    const { invoke } = await start()
    const version = DataVersion.encode({ stateVersion: 1, counter: 1, timestamp: 5 })
    const before = await invoke(RequestCode.QUERY_DATA_VERSION, identity, version)
    expect([before.fields.get('changed'), before.body.length]).toEqual(['true', 0])
    await invoke(RequestCode.REGISTER_BROKER, registerHeader, twoTopics)
    const same = await invoke(RequestCode.QUERY_DATA_VERSION, identity, version)
    expect([same.fields.get('changed'), DataVersion.decode(same.body).counter]).toEqual(['false', 1])
    const later = DataVersion.encode({ stateVersion: 2, counter: 1, timestamp: 5 })
    expect((await invoke(RequestCode.QUERY_DATA_VERSION, identity, later)).fields.get('changed')).toBe('true')
  })
})

describe('route lookup', () => {
  test('returns standard JSON from 4.9.4 on or on request, and the fastjson dialect otherwise', async () => {
    const { invoke } = await start()
    await invoke(RequestCode.REGISTER_BROKER, registerHeader, twoTopics)
    const brokers = async (version: number, header: HeaderRecord = {}): Promise<string> => {
      const { body } = await invoke(RequestCode.GET_ROUTEINFO_BY_TOPIC, { topic: 'T1', ...header }, undefined, version)
      return /"brokerAddrs":\{[^}]*\}/.exec(body.toString())?.[0] ?? ''
    }
    expect(await brokers(401)).toBe('"brokerAddrs":{"0":"10.0.0.1:10911"}')
    expect(await brokers(400)).toBe('"brokerAddrs":{0:"10.0.0.1:10911"}')
    expect(await brokers(317, { acceptStandardJsonOnly: true })).toBe('"brokerAddrs":{"0":"10.0.0.1:10911"}')
  })

  test('without brokers, closes the connection of a stock client, which then asks another name server', async () => {
    const { address } = await start()
    const client = newClient()
    const request = { code: RequestCode.GET_ROUTEINFO_BY_TOPIC, header: { topic: 'T1' } }
    const reply = await client.invoke(address, request, 5000)
    expect(reply).toMatchObject({ code: ResponseCode.SYSTEM_ERROR, remark: NO_BROKER })
    await untilPasses(() => expect(client.existing(address)).toBeUndefined())
  })

  test('a broker passes over a name server without brokers, and can then register on that connection', async () => {
    const empty = await start()
    const full = await start()
    await full.invoke(RequestCode.REGISTER_BROKER, registerHeader, twoTopics)
    const client = newClient()
    const deps = { client, namesrvs: () => [empty.address, full.address] }
    expect(await listedMaster(deps, 'broker-a')).toBe(identity.brokerAddr)
    const connection = client.existing(empty.address)
    expect(await routeLookup(deps)('T1')).toMatchObject([{ brokerName: 'broker-a' }])
    const registration = { code: RequestCode.REGISTER_BROKER, header: registerHeader, body: twoTopics }
    expect(await client.invoke(empty.address, registration, 5000)).toMatchObject({ code: 0 })
    expect(client.existing(empty.address)).toBe(connection)
  })

  test('a node is on the host that it names, and otherwise on the host of its address', async () => {
    const { address, invoke } = await start()
    const register = (brokerId: number, brokerAddr: string, raftmqHostId?: string) =>
      invoke(RequestCode.REGISTER_BROKER, { ...registerHeader, brokerId, brokerAddr, raftmqHostId }, twoTopics)
    const hosts = async () => {
      const groups = await groupHostsLookup({ client: newClient(), namesrvs: () => [address] })()
      return Object.fromEntries(groups?.get('broker-a') ?? [])
    }
    await register(0, 'pod-0:10911', 'machine-1')
    await register(2, 'pod-1:10911')
    expect(await hosts()).toEqual({ 0: 'machine-1', 2: 'pod-1' })
    await register(0, 'pod-0:10911', 'machine-2')
    expect(await hosts()).toEqual({ 0: 'machine-2', 2: 'pod-1' })
  })

  test('returns the RocketMQ code and remark for an unknown topic', async () => {
    const { invoke } = await start()
    await invoke(RequestCode.REGISTER_BROKER, registerHeader, twoTopics)
    expect(await invoke(RequestCode.GET_ROUTEINFO_BY_TOPIC, { topic: 'nowhere' })).toMatchObject({
      code: ResponseCode.TOPIC_NOT_EXIST,
      remark:
        'No topic route info in name server for the topic: nowhere\n' +
        'See https://rocketmq.apache.org/docs/faq/ for further details.',
    })
  })

  test('includes the order configuration if orderMessageEnable is set', async () => {
    for (const isEnabled of [true, false]) {
      const { invoke } = await start(`orderMessageEnable=${isEnabled}`)
      await invoke(RequestCode.REGISTER_BROKER, registerHeader, twoTopics)
      await invoke(RequestCode.PUT_KV_CONFIG, { namespace: 'ORDER_TOPIC_CONFIG', key: 'T1', value: 'broker-a:4' })
      const { body } = await invoke(RequestCode.GET_ROUTEINFO_BY_TOPIC, { topic: 'T1' })
      expect(TopicRouteData.decode(body).orderTopicConf).toBe(isEnabled ? 'broker-a:4' : undefined)
    }
  })

  test('is rejected after start-up if needWaitForService is set', async () => {
    const { invoke } = await start('needWaitForService=true\nwaitSecondsForService=3600')
    expect((await invoke(RequestCode.GET_ROUTEINFO_BY_TOPIC, { topic: 'T1' })).remark).toBe('name server not ready')
  })
})

describe('administration', () => {
  test('removes and restores write permission', async () => {
    const { invoke } = await start()
    await invoke(RequestCode.REGISTER_BROKER, registerHeader, twoTopics)
    const perm = async (): Promise<number | undefined> => {
      const { body } = await invoke(RequestCode.GET_ROUTEINFO_BY_TOPIC, { topic: 'T1' })
      return TopicRouteData.decode(body).queueDatas[0]?.perm
    }
    const wiped = await invoke(RequestCode.WIPE_WRITE_PERM_OF_BROKER, { brokerName: 'broker-a' })
    expect([wiped.fields.get('wipeTopicCount'), await perm()]).toEqual(['2', 4])
    const added = await invoke(RequestCode.ADD_WRITE_PERM_OF_BROKER, { brokerName: 'broker-a' })
    expect([added.fields.get('addTopicCount'), await perm()]).toEqual(['2', 6])
  })

  test('lists topics, clusters and members', async () => {
    const { invoke } = await start()
    await invoke(RequestCode.REGISTER_BROKER, registerHeader, twoTopics)
    const list = async (code: number, header?: HeaderRecord): Promise<readonly string[]> =>
      TopicList.decode((await invoke(code, header)).body).topicList
    expect(await list(RequestCode.GET_ALL_TOPIC_LIST_FROM_NAMESERVER)).toEqual(['T1', 'T2'])
    expect(await list(RequestCode.GET_TOPICS_BY_CLUSTER, { cluster: 'cluster' })).toEqual(['T1', 'T2'])
    expect(await list(RequestCode.GET_SYSTEM_TOPIC_LIST_FROM_NS)).toEqual(['cluster', 'broker-a'])
    expect(await list(RequestCode.GET_UNIT_TOPIC_LIST)).toEqual([])
    expect(await list(RequestCode.GET_HAS_UNIT_SUB_TOPIC_LIST)).toEqual([])
    expect(await list(RequestCode.GET_HAS_UNIT_SUB_UNUNIT_TOPIC_LIST)).toEqual([])
    const members = await invoke(RequestCode.GET_BROKER_MEMBER_GROUP, identity)
    expect(GetBrokerMemberGroupResponseBody.decode(members.body).brokerMemberGroup).toEqual({
      brokerAddrs: new Map([[0, '10.0.0.1:10911']]),
      brokerName: 'broker-a',
      cluster: 'cluster',
    })
    const clusters = ClusterInfo.decode((await invoke(RequestCode.GET_BROKER_CLUSTER_INFO)).body)
    expect(clusters.clusterAddrTable).toEqual(new Map([['cluster', ['broker-a']]]))
  })

  test('does not list topics when listing is disabled', async () => {
    const { invoke } = await start('enableAllTopicList=false\nenableTopicList=false')
    const codes = [
      RequestCode.GET_ALL_TOPIC_LIST_FROM_NAMESERVER,
      RequestCode.GET_TOPICS_BY_CLUSTER,
      RequestCode.GET_UNIT_TOPIC_LIST,
    ]
    for (const code of codes) expect(await invoke(code, { cluster: 'c' })).toMatchObject({ code: 1, remark: 'disable' })
  })

  test('deletes topics per cluster or globally, and registers a topic', async () => {
    const { invoke } = await start()
    await invoke(RequestCode.REGISTER_BROKER, registerHeader, twoTopics)
    await invoke(RequestCode.DELETE_TOPIC_IN_NAMESRV, { topic: 'T1', clusterName: 'elsewhere' })
    expect((await invoke(RequestCode.GET_ROUTEINFO_BY_TOPIC, { topic: 'T1' })).code).toBe(0)
    await invoke(RequestCode.DELETE_TOPIC_IN_NAMESRV, { topic: 'T1', clusterName: 'cluster' })
    await invoke(RequestCode.DELETE_TOPIC_IN_NAMESRV, { topic: 'T2' })
    expect((await invoke(RequestCode.GET_ROUTEINFO_BY_TOPIC, { topic: 'T1' })).code).toBe(17)
    expect((await invoke(RequestCode.GET_ROUTEINFO_BY_TOPIC, { topic: 'T2' })).code).toBe(17)
    await invoke(RequestCode.REGISTER_TOPIC_IN_NAMESRV, { topic: 'T3' }, routeBody('broker-a'))
    await invoke(RequestCode.REGISTER_TOPIC_IN_NAMESRV, { topic: 'T4' }, routeBody('unknown'))
    expect((await invoke(RequestCode.GET_ROUTEINFO_BY_TOPIC, { topic: 'T3' })).code).toBe(0)
    expect((await invoke(RequestCode.GET_ROUTEINFO_BY_TOPIC, { topic: 'T4' })).code).toBe(17)
  })

  test('persists KV entries across a restart and returns QUERY_NOT_FOUND for missing ones', async () => {
    const { invoke, files, namesrv } = await start()
    expect(await invoke(RequestCode.GET_KV_CONFIG, { namespace: 'n', key: 'k' })).toMatchObject({
      code: ResponseCode.QUERY_NOT_FOUND,
      remark: 'No config item, Namespace: n Key: k',
    })
    expect((await invoke(RequestCode.GET_KVLIST_BY_NAMESPACE, { namespace: 'n' })).code).toBe(22)
    await invoke(RequestCode.PUT_KV_CONFIG, { namespace: 'n', key: 'k', value: 'v' })
    await namesrv.close()
    const again = await start('', files)
    expect((await again.invoke(RequestCode.GET_KV_CONFIG, { namespace: 'n', key: 'k' })).fields.get('value')).toBe('v')
    expect((await again.invoke(RequestCode.DELETE_KV_CONFIG, { namespace: 'n', key: 'k' })).code).toBe(0)
    expect((await again.invoke(RequestCode.GET_KV_CONFIG, { namespace: 'n', key: 'k' })).code).toBe(22)
    again.files.failWith = new Error('no space left on device')
    const response = await again.invoke(RequestCode.PUT_KV_CONFIG, { namespace: 'n', key: 'k', value: 'w' })
    expect([response.code, response.remark]).toEqual([1, expect.stringContaining('no space left on device')])
  })

  test('logs every change with the address of its client', async () => {
    const logged: unknown[] = []
    const log: Log = { ...silentLog, info: (fields, text) => logged.push([text, fields]) }
    const { invoke } = await start('', undefined, undefined, log)
    await invoke(RequestCode.REGISTER_BROKER, registerHeader, twoTopics)
    const entry = { namespace: 'n', key: 'k' }
    const changes: [summary: string, code: number, header: HeaderRecord, body?: Buffer][] = [
      ['topic added to the routes', RequestCode.REGISTER_TOPIC_IN_NAMESRV, { topic: 'T3' }, routeBody('broker-a')],
      ['topic removed from the routes', RequestCode.DELETE_TOPIC_IN_NAMESRV, { topic: 'T3' }],
      ['broker write permission removed', RequestCode.WIPE_WRITE_PERM_OF_BROKER, { brokerName: 'broker-a' }],
      ['broker write permission restored', RequestCode.ADD_WRITE_PERM_OF_BROKER, { brokerName: 'broker-a' }],
      ['KV entry set', RequestCode.PUT_KV_CONFIG, { ...entry, value: 'v' }],
      ['KV entry deleted', RequestCode.DELETE_KV_CONFIG, entry],
      ['configuration changed', RequestCode.UPDATE_NAMESRV_CONFIG, {}, Buffer.from('orderMessageEnable=true')],
    ]
    for (const [summary, code, header, body] of changes) {
      await invoke(code, header, body)
      expect(logged.at(-1)).toMatchObject([summary, { client: expect.stringContaining('127.0.0.1') }])
    }
  })

  test('shows and changes the configuration', async () => {
    const { invoke } = await start()
    const change = (text: string): Promise<RemotingCommand> =>
      invoke(RequestCode.UPDATE_NAMESRV_CONFIG, undefined, Buffer.from(text))
    expect((await change('orderMessageEnable=true')).code).toBe(0)
    expect(String((await invoke(RequestCode.GET_NAMESRV_CONFIG)).body)).toContain('orderMessageEnable=true\n')
    expect(await change('kvConfigPath=/etc/passwd')).toMatchObject({
      code: ResponseCode.NO_PERMISSION,
      remark: 'Can not update config in black list.',
    })
    expect((await change('orderMessageEnable=perhaps')).code).toBe(1)
  })

  test('preserves other lines and comments when persisting a change', async () => {
    const { invoke, files } = await start()
    const path = '/home/namesrv/namesrv.properties'
    const change = async (line: string): Promise<string | undefined> => {
      await invoke(RequestCode.UPDATE_NAMESRV_CONFIG, undefined, Buffer.from(line))
      return files.texts.get(path)
    }
    expect(await change('orderMessageEnable=true')).toBe('orderMessageEnable=true\n')
    files.texts.set(path, '# ours\nlistenPort=9876\norderMessageEnable=true\n')
    expect(await change('orderMessageEnable=false')).toBe('# ours\nlistenPort=9876\norderMessageEnable=false\n')
  })

  test('reports unsupported request codes and missing fields like RocketMQ', async () => {
    const { invoke } = await start()
    expect(await invoke(99)).toMatchObject({ code: 3, remark: ' request type 99 not supported' })
    expect(await invoke(RequestCode.GET_ROUTEINFO_BY_TOPIC)).toMatchObject({
      code: 1,
      remark: 'the custom field <topic> is null',
    })
  })
})

test('handles every name server request code', async () => {
  const { invoke } = await start()
  const codes = [
    100, 101, 102, 103, 104, 105, 106, 205, 206, 216, 217, 219, 224, 304, 311, 312, 313, 318, 319, 322, 327, 901, 904,
  ]
  for (const code of codes) expect([code, (await invoke(code)).code === 3]).toEqual([code, false])
})

test('fails with REMOTING_LISTEN_FAILED if the port is in use', async () => {
  const { namesrv } = await start()
  const properties = parseProperties(`listenPort=${namesrv.port}\nbindAddress=127.0.0.1`, 'test')
  const { options } = readNamesrvOptions(properties, { homeDirectory: '/home' })
  const second = new Namesrv({ options, files: new MemoryFiles(), clock: systemClock, log: silentLog })
  await expect(second.start()).rejects.toMatchObject({ code: 'REMOTING_LISTEN_FAILED' })
})

test('limits connections to stay below the file descriptor limit', async () => {
  const properties = parseProperties('listenPort=0\nbindAddress=127.0.0.1', 'test')
  const { options } = readNamesrvOptions(properties, { homeDirectory: '/home' })
  const parts = { files: new MemoryFiles(), clock: systemClock, log: silentLog }
  const namesrv = new Namesrv({ ...parts, options, openFilesMax: 4 })
  await namesrv.start()
  onTestFinished(() => namesrv.close())
  const invoke = (): Promise<RemotingCommand> =>
    newClient().invoke(`127.0.0.1:${namesrv.port}`, { code: RequestCode.GET_BROKER_CLUSTER_INFO }, 5000)
  expect([(await invoke()).code, (await invoke()).code]).toEqual([0, 0])
  await expect(invoke()).rejects.toThrow()
})
