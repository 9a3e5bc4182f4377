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

test('reports unsupported and unknown keys', () => {
  const { warnings } = read({ sendLatencyEnable: true, remotingListenPrt: 1 })
  expect(warnings).toEqual([
    expect.stringContaining('sendLatencyEnable'),
    expect.stringContaining('remotingListenPort'),
  ])
})

test.each([
  [{ enableACL: true }, 'cannot be ignored'],
  [{ authenticationEnable: true }, 'resembles the safety setting'],
  [{ tlsTestModeEnable: false }, 'tls.server.certPath'],
  [{ 'tls.enable': true }, 'tls.server.trustCertPath'],
  [{ proxyMode: 'LOCAL' }, 'proxyMode'],
  [{ namesrvAddr: null }, 'pass -n'],
])('rejects %j', (config, message) => {
  expect(() => read(config)).toThrow(message)
})

test('does not quote a malformed file', () => {
  expect(() => parseProxyConfig('{"tlsKeyPassword": hunter2}', 'f.json')).toThrow(
    /^f.json must contain one JSON object/,
  )
})
