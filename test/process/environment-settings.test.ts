import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { brokerOptionTable } from '../../src/broker/foundation/config/options-table.ts'
import { brokerKeys, readBrokerOptions } from '../../src/broker/foundation/config/options.ts'
import { environmentKeys, environmentSettings, withEnvironment } from '../../src/process/environment-settings.ts'
import { findSelfId } from '../../src/process/self-id.ts'
import { parseProperties } from '../../src/lib/properties.ts'
import { namesrvKeys, namesrvOptionTable } from '../../src/namesrv/options.ts'
import { machine } from '../support/machine.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const merged = (environment: Record<string, string>, file = '') =>
  withEnvironment(parseProperties(file, 'broker.conf'), 'BROKER', brokerKeys.names, environment)
const read = (environment: Record<string, string>, file = '') => readBrokerOptions(merged(environment, file), machine)

describe('environment variables', () => {
  test.each([
    ['BROKER', brokerOptionTable, brokerKeys],
    ['NAMESRV', namesrvOptionTable, namesrvKeys],
  ] as const)('set every %s option', (server, table, { names }) => {
    const keys = Object.keys(table)
    const variable = (key: string) => `RAFTMQ_${server}_${key.replaceAll(/\.|(?<=[a-z])(?=[A-Z])/g, '_').toUpperCase()}`
    const environment = Object.fromEntries(keys.map((key) => [variable(key), key]))
    expect(environmentSettings(server, names, environment)).toMatchObject(keys.map((key) => ({ key, value: key })))
  })

  test('override the file, unless they are empty', () => {
    const environment = { RAFTMQ_BROKER_LISTEN_PORT: '7000', RAFTMQ_BROKER_BROKER_NAME: '' }
    const file = 'listenPort=6000\nbrokerName=b'
    expect(read(environment, file).options).toMatchObject({ listenPort: 7000, brokerName: 'b' })
    expect(environmentKeys(merged(environment, file))).toEqual(['listenPort'])
  })

  test('are named in errors and never repaired', () => {
    expect(() => read({ RAFTMQ_BROKER_LISTEN_PORT: 'x' })).toThrow('RAFTMQ_BROKER_LISTEN_PORT: listenPort is "x"')
    expect(() => read({ RAFTMQ_BROKER_LISTEN_PORT: '1', RAFTMQ_BROKER_LISTENPORT: '2' })).toThrow('both set listenPort')
  })

  test('warn about a misspelling, and stop start-up for a misspelled safety setting', () => {
    expect(read({ RAFTMQ_BROKER_LISTEN_PROT: '1' }).warnings).toEqual([expect.stringContaining('mean listenPort?')])
    expect(() => read({ RAFTMQ_BROKER_AUTHENTICATION_ENABLE: 'true' })).toThrow('authenticationEnabled')
    expect(() => read({ RAFTMQ_BROKER_ENABLE_CONTROLLER_MODE: 'true' })).toThrow('cannot be ignored')
  })

  test('read a value from a file', () => {
    const path = join(temporaryDirectory(), 'user')
    const environment = { RAFTMQ_BROKER_INIT_AUTHENTICATION_USER_FILE: path }
    expect(() => read(environment)).toThrow('cannot be read')
    writeFileSync(path, '\n')
    expect(() => read(environment)).toThrow('is empty')
    writeFileSync(path, '{"username":"a","password":"b"}\n')
    expect(read(environment).options.initAuthenticationUser).toEqual({ username: 'a', password: 'b' })
  })

  test('ignore the variables that Kubernetes defines for a Service', () => {
    const links = {
      RAFTMQ_BROKER_PORT: 'tcp://10.0.0.1:10911',
      RAFTMQ_BROKER_A_SERVICE_HOST: '10.0.0.1',
      RAFTMQ_BROKER_SERVICE_PORT_CLIENT: '10911',
      RAFTMQ_BROKER_PORT_10911_TCP_PROTO: 'tcp',
    }
    expect(merged(links).entries).toEqual([])
  })
})

test.each([
  ['a StatefulSet pod', 'mq-1', ['mq-0.mq.svc', 'mq-1.mq.svc', 'mq-10.mq.svc'], 'n1'],
  ['a qualified host name', 'B.example.com', ['a', 'b', 'c'], 'n1'],
  ['an interface address', 'other', ['10.0.0.1', '10.0.0.2', '10.0.0.3'], 'n2'],
  ['a name that resolves to an interface', 'mq', ['mq.east', 'mq.west', 'mq.north'], 'n1'],
  ['a numeric host name', '10', ['10.0.0.1', 'a', 'b'], undefined],
  ['several local members', 'other', ['127.0.0.1', '127.0.0.1', 'c'], undefined],
  ['no local member', 'other', ['a', 'b', 'c'], undefined],
])('finds the node id for %s', async (_case, hostName, hosts, expected) => {
  const peers = hosts.map((host, index) => ({ id: `n${index}`, host, port: 40_911 + index }))
  const deps = {
    interfaces: () => ['127.0.0.1', '10.0.0.3'],
    resolve: async (name: string) => (name === 'mq.west' ? ['10.0.0.3'] : []),
  }
  expect(await findSelfId(peers, hostName, deps)).toBe(expected)
})
