import { expect, test } from 'vitest'
import { parseProxyConfig, readProxyOptions } from '../../src/server/proxy-options.ts'

const read = (config: object): ReturnType<typeof readProxyOptions> =>
  readProxyOptions(parseProxyConfig(JSON.stringify({ namesrvAddr: 'a:9876', ...config }), 'rmq-proxy.json'))

test("reads RocketMQ's keys", () => {
  const tls = { tlsTestModeEnable: false, tlsCertPath: 'a.crt', tlsKeyPath: 'a.key' }
  const { options, warnings } = read({ rocketMQClusterName: 'DefaultCluster', remotingListenPort: 18_080, ...tls })
  expect(options).toMatchObject({ remotingListenPort: 18_080, 'tls.server.certPath': 'a.crt' })
  expect(warnings).toEqual([])
})

test('accepts the keys that RocketMQ 5.5 added, at their defaults', () => {
  const added = {
    grpcMaxConcurrentCallsPerConnection: 2 ** 31 - 1,
    maxLiteTopicSize: 64,
    returnHandleGroupThreadPoolNums: 2,
  }
  expect(read(added).warnings).toEqual([])
})

test('reports unsupported and unknown keys', () => {
  const { warnings } = read({ sendLatencyEnable: true, remotingListenPrt: 1 })
  expect(warnings).toEqual([
    expect.stringContaining('sendLatencyEnable'),
    expect.stringContaining('remotingListenPort'),
  ])
})

test.each([
  [{ enableACL: true }, 'cannot be ignored'],
  [{ enableACL: true, authenticationEnabled: false }, 'cannot be ignored'],
  [{ authenticationEnable: true }, 'resembles the safety setting'],
  [{ tlsTestModeEnable: false }, 'tls.server.certPath'],
  [{ 'tls.enable': true }, 'tls.server.trustCertPath'],
  [{ proxyMode: 'remote' }, 'proxyMode'],
  [{ namesrvAddr: null }, 'pass -n'],
])('rejects %j', (config, message) => {
  expect(() => read(config)).toThrow(message)
})

test('ignores enableACL beside authenticationEnabled, with a warning', () => {
  const { options, warnings } = read({ enableACL: true, authenticationEnabled: true })
  expect(options.authenticationEnabled).toBe(true)
  expect(warnings).toEqual([expect.stringContaining('enableACL')])
})

test('does not quote a malformed file', () => {
  expect(() => parseProxyConfig('{"tlsKeyPassword": hunter2}', 'f.json')).toThrow(
    /^f.json must contain one JSON object/,
  )
})

test.each([
  ['10.0.0.1', { host: '10.0.0.1' }],
  ['mq.example.com', { host: 'mq.example.com' }],
  ['fd00::1', { host: 'fd00::1' }],
  ['[fd00::1]:80', { host: 'fd00::1', port: 80 }],
])('reads remotingAccessAddr %s', (remotingAccessAddr, expected) => {
  expect(read({ remotingAccessAddr }).options.remotingAccessAddr).toEqual(expected)
})

test('reads comments, trailing commas and any spelling of a key, like fastjson', () => {
  const text = '{ // a comment\n "nameSrvAddr": "a:1", /* , */ "proxy_mode": "Local", "brokerConfigPath": "//b,}", }'
  const { options, warnings } = readProxyOptions(parseProxyConfig(text, 'f.json'))
  expect(options).toMatchObject({ namesrvAddr: [{ host: 'a' }], proxyMode: 'LOCAL', brokerConfigPath: '//b,}' })
  expect(warnings).toEqual([])
})

test('prefers an address server to namesrvAddr, like RocketMQ', () => {
  expect(read({ namesrvDomain: 'ws', namesrvDomainSubgroup: 'eu' }).options).toMatchObject({
    namesrvAddr: [],
    fetchNamesrvAddrByAddressServer: true,
    rmqAddressServerDomain: { host: 'ws' },
    rmqAddressServerSubGroup: 'eu',
  })
})

test("leaves the message size to the broker if the proxy's limit is 0", () => {
  expect(read({ maxMessageSize: 0 }).options.maxMessageSize).toBeGreaterThan(read({}).options.maxMessageSize)
})
