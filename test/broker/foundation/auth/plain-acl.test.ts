import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { parseAddressPattern } from '../../../../src/broker/foundation/auth/address-patterns.ts'
import { PlainAclFiles } from '../../../../src/broker/foundation/auth/plain-acl-files.ts'
import { readBrokerOptions } from '../../../../src/broker/foundation/config/options.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import { propertiesOf } from '../../../../src/lib/properties.ts'
import { AuthThrottle } from '../../../../src/net/auth-throttle.ts'
import { RaftmqCode, RequestCode } from '../../../../src/remoting/codes.ts'
import { Fields } from '../../../../src/remoting/fields.ts'
import { requestSigner } from '../../../../src/remoting/signature.ts'
import { nodeFileSystem } from '../../../../src/store/fs/node-file-system.ts'
import { requiredFields } from '../../../gateway/remoting/bindings/request-headers.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { AccessCheck } from '../../../../src/gateway/remoting/access-check.ts'
import { Authorizer } from '../../../../src/broker/foundation/auth/authorizer.ts'

const SECRET = '01234567'
const ACL = `
globalWhiteRemoteAddresses:
  - 10.10.103.*
accounts:
  - accessKey: shop-app
    secretKey: ${SECRET}
    whiteRemoteAddress:
    defaultTopicPerm: DENY
    defaultGroupPerm: SUB
    topicPerms: [a=DENY, b=PUB|SUB, c = SUB]
    groupPerms: [closed=DENY]
  - accessKey: operator
    secretKey: ${SECRET}
    whiteRemoteAddress: 192.168.1.*
    admin: yes
  - {accessKey: limited-admin, secretKey: "${SECRET}", admin: true, topicPerms: [b=PUB]}
`
const machine = { hostName: 'h', homeDirectory: '/h', localAddress: '10.0.0.9', namesrvAddr: undefined, memoryBytes: 1 }
const properties = propertiesOf({ aclEnable: 'true', clusterSecretFile: '/secret' }, 'broker.conf')

async function setUp(files: Readonly<Record<string, string>>) {
  const rocketmqHome = mkdtempSync(join(tmpdir(), 'raftmq-acl-'))
  onTestFinished(() => rmSync(rocketmqHome, { recursive: true }))
  mkdirSync(join(rocketmqHome, 'conf/acl/team'), { recursive: true })
  const write = (name: string, text: string): void => writeFileSync(join(rocketmqHome, 'conf', name), text)
  for (const [name, text] of Object.entries(files)) write(name, text)
  const { options } = readBrokerOptions(properties, { ...machine, rocketmqHome })
  const errors: string[] = []
  const log = { ...silentLog, error: (fields: object) => void errors.push(JSON.stringify(fields)) }
  const deps = { clock: new ManualClock(), log }
  const plainAcl = await PlainAclFiles.open({ ...deps, paths: options.aclPaths, fileSystem: nodeFileSystem })
  const none = { get: () => undefined }
  const access = { users: none, acls: none, options, plainAcl, authThrottle: new AuthThrottle(deps) }
  const check = new AccessCheck({ ...access, authorizer: new Authorizer(fakeDeps(access)) })
  const authorize = (
    accessKey: string,
    code: number,
    overrides = {},
    { secretKey = SECRET, remoteHost = '10.0.0.1' } = {},
  ) => {
    const header = { ...requiredFields, ...overrides }
    const signed = accessKey === '' ? { header } : requestSigner({ accessKey, secretKey })({ code, header })
    const texts = Object.entries(signed.header ?? {}).filter(([, value]) => value !== undefined)
    const fields = Fields.ofRecord(Object.fromEntries(texts.map(([name, value]) => [name, String(value)])))
    const call = { code, version: 479, fields, body: Buffer.alloc(0), connection: { remoteHost } }
    return check.precheck(call)?.remark ?? 'allowed'
  }
  return { authorize, write, plainAcl, errors }
}

const { SEND_MESSAGE_V2: SEND, PULL_MESSAGE: PULL } = RequestCode

test('topic, group and default permissions are enforced', async () => {
  const { authorize } = await setUp({ 'plain_acl.yml': ACL })
  const cases: readonly (readonly [account: string, code: number, header: object, outcome: string])[] = [
    ['shop-app', SEND, { b: 'b' }, 'allowed'],
    ['shop-app', SEND, { b: 'a' }, 'No default permission for topic a'],
    ['shop-app', SEND, { b: 'c' }, 'topic c'],
    ['shop-app', SEND, { b: 'unlisted' }, 'topic unlisted'],
    ['shop-app', SEND, { b: 'RMQ_SYS_TRACE_TOPIC' }, 'allowed'],
    ['shop-app', SEND, { b: '%RETRY%g' }, 'allowed'],
    ['shop-app', SEND, { a: 'g', b: '%RETRY%closed' }, 'group closed'],
    ['shop-app', RequestCode.SEND_BATCH_MESSAGE, { b: 'a' }, 'topic a'],
    ['shop-app', PULL, { topic: 'c', consumerGroup: 'g' }, 'allowed'],
    ['shop-app', PULL, { topic: '%RETRY%g', consumerGroup: 'g' }, 'allowed'],
    ['shop-app', PULL, { topic: 'c', consumerGroup: 'closed' }, 'group closed'],
    ['shop-app', RequestCode.POP_MESSAGE, { topic: 'a', consumerGroup: 'g' }, 'topic a'],
    ['shop-app', RequestCode.GET_MAX_OFFSET, { topic: 'c' }, 'allowed'],
    ['shop-app', RequestCode.GET_MAX_OFFSET, { topic: 'a' }, 'topic a'],
    ['shop-app', RequestCode.QUERY_CONSUMER_OFFSET, { topic: 'c', consumerGroup: 'closed' }, 'group closed'],
    ['shop-app', RequestCode.GET_BROKER_RUNTIME_INFO, {}, 'Need admin'],
    ['shop-app', RequestCode.UPDATE_AND_CREATE_TOPIC, { topic: 'b' }, 'Need admin'],
    ['shop-app', RequestCode.DELETE_SUBSCRIPTIONGROUP, { groupName: 'g' }, 'Need admin'],
    ['shop-app', RequestCode.UPDATE_BROKER_CONFIG, {}, 'Need admin'],
    ['shop-app', RequestCode.AUTH_LIST_USER, {}, 'Need admin'],
    ['shop-app', RaftmqCode.CHANGE_MEMBERS, {}, 'Need admin'],
    ['shop-app', RaftmqCode.SET_SCRIPT_FILTER, { group: 'g' }, 'Need admin'],
    ['shop-app', RaftmqCode.DELETE_SCRIPT_FILTER, { group: 'g' }, 'Need admin'],
    ['operator', SEND, { b: 'a' }, 'allowed'],
    ['limited-admin', SEND, { b: 'a' }, 'topic a'],
    ['limited-admin', RequestCode.DELETE_TOPIC_IN_BROKER, { topic: 'a' }, 'allowed'],
    ['', SEND, { b: 'b' }, 'No accessKey is configured'],
    ['unknown', SEND, { b: 'b' }, 'check signature failed.'],
  ]
  for (const [account, code, header, outcome] of cases) {
    expect(authorize(account, code, header), `${account} ${code} ${JSON.stringify(header)}`).toContain(outcome)
  }
})

test('allowlisted addresses skip every check', async () => {
  const { authorize } = await setUp({ 'plain_acl.yml': ACL })
  const from = (account: string, remoteHost: string) =>
    authorize(account, SEND, { b: 'a' }, { secretKey: 'x', remoteHost })
  expect([from('', '10.10.103.7'), from('operator', '192.168.1.7')]).toEqual(['allowed', 'allowed'])
  expect([from('shop-app', '192.168.1.7'), from('operator', '192.168.10.7')]).not.toContain('allowed')
})

test.each([
  ['*', '::1', undefined],
  ['10.0.0.1', '::ffff:10.0.0.1', '10.0.0.10'],
  ['10.0.0.1,10.0.0.3', '10.0.0.3', '10.0.0.2'],
  ['10.0.0.{1,3}', '10.0.0.3', '10.0.0.2'],
  ['10.*.*.*', '10.9.8.7', '100.0.0.1'],
  ['10.0.1-9.*', '10.0.9.255', '10.0.10.1'],
  ['10.0.0.5-20', '10.0.0.20', '10.0.0.200'],
  ['1050::5:600:300c:1-200', '1050:0:0:0:5:600:300c:1ff', '1050::5:600:300c:201'],
  ['2::ac5:78:1-200:*', '2::ac5:78:200:ffff', '2::ac5:79:1:1'],
  ['fd00::{1,a}', 'fd00::A', 'fd00::2'],
])('the address pattern %s', (pattern, inside, outside) => {
  const matches = parseAddressPattern(pattern)
  expect([matches?.(inside), matches?.(outside ?? '') === true && outside !== undefined]).toEqual([true, false])
})

test('malformed address patterns are rejected', () => {
  const patterns = ['my-host', 'host', '10.0.0.9-1', '10.0.0.1-300', '*.0.0.1', '10.0.*', '10.0.0.0/8', '10.0.0.{1,x}']
  expect(patterns.filter((pattern) => parseAddressPattern(pattern) !== undefined)).toEqual([])
})

test('conf/acl is searched recursively, and its accounts come first', async () => {
  const team = `accounts: [{accessKey: shop-app, secretKey: ${SECRET}, defaultTopicPerm: PUB}]`
  const { authorize } = await setUp({
    'plain_acl.yml': ACL,
    'acl/team/a.yaml': team,
    'acl/notes.txt': '{',
  })
  expect([authorize('shop-app', SEND, { b: 'a' }), authorize('operator', SEND, { b: 'a' })]).toEqual([
    'allowed',
    'allowed',
  ])
})

test('a change is reloaded, and an invalid one keeps the last valid version', async () => {
  const { authorize, write, plainAcl, errors } = await setUp({ 'plain_acl.yml': ACL })
  for (const text of [ACL.replace('a=DENY', 'a=PUB'), 'accounts: [', 'accounts: [', '']) {
    write('plain_acl.yml', text)
    await plainAcl.reload()
    expect(authorize('shop-app', SEND, { b: 'a' })).toBe('allowed')
  }
  expect(errors).toHaveLength(2)
})

test.each([
  [undefined, 'no ACL file at'],
  ['# nothing', 'no accounts'],
  ['accounts:\n- secretKey: "hunter2222\n  x: [', 'invalid YAML in line'],
  ['accounts:\n- secretKey: *hunter2222', 'invalid YAML'],
  ['accounts: hunter2222', 'must be a list'],
  ['accounts: [{accessKey: short, secretKey: hunter2222}]', 'at least 7 characters'],
  ['accounts: [{accessKey: shop-app, secretKey: hunter2222, topicPerms: [a]}]', 'must be name=PUB'],
  ['globalWhiteRemoteAddresses: [somewhere]', 'not an address pattern'],
])('start-up fails for %j, without quoting a secret', async (text, reason) => {
  const error = await setUp(text === undefined ? {} : { 'plain_acl.yml': text }).then(() => 'started', String)
  expect(error).toContain(reason)
  expect(error).not.toContain('hunter')
})

test('start-up fails if the location of the ACL file is not configured', () => {
  expect(() => readBrokerOptions(properties, machine)).toThrow(/aclFile is not set.*ROCKETMQ_HOME/)
})
