import { describe, expect, test } from 'vitest'
import { Acls, type PolicyEntry } from '../../../src/broker/foundation/auth/acls.ts'
import { Users } from '../../../src/broker/foundation/auth/users.ts'
import { encodeSendParts, sendPartLength } from '../../../src/message/send-parts.ts'
import { RaftmqCode, RequestCode } from '../../../src/remoting/codes.ts'
import { Fields } from '../../../src/remoting/fields.ts'
import { requestSigner } from '../../../src/remoting/signature.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { AuthThrottle } from '../../../src/net/auth-throttle.ts'
import { SigningKey } from '../../../src/net/signing-key.ts'
import { ForwardedSession } from '../../../src/broker/foundation/api/context.ts'
import { fakeDeps } from '../../support/fake-deps.ts'
import { requiredFields } from './bindings/request-headers.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { type AccessCheckDeps, AccessCheck } from '../../../src/gateway/remoting/access-check.ts'
import { type AuthorizerDeps, Authorizer } from '../../../src/broker/foundation/auth/authorizer.ts'

type Entry = Partial<PolicyEntry> & { readonly resource: string }

interface RequestOptions {
  readonly by?: string
  readonly secretKey?: string
  readonly from?: string
  readonly body?: Buffer
  readonly version?: number
  /** Fields that are not signed. */
  readonly more?: Readonly<Record<string, string>>
}

function createFixture(options: Partial<AccessCheckDeps['options'] & AuthorizerDeps['options']> = {}) {
  const acls: Acls = new Acls((name) => users.has(name))
  const users = new Users((name) => acls.forget(name))
  const user = { password: 'secret', userType: 'Normal', userStatus: 'enable' }
  users.apply('create', [{ ...user, username: 'app' }, true])
  users.apply('create', [{ ...user, username: 'root', userType: 'Super' }, true])
  const authThrottle = new AuthThrottle({ clock: new ManualClock(), log: silentLog })
  const deps = {
    authThrottle,
    users,
    acls,
    options: {
      brokerClusterName: 'C',
      authenticationEnabled: true,
      authorizationEnabled: true,
      authenticationWhitelist: [],
      authorizationWhitelist: [],
      ...options,
    },
  }
  const check = new AccessCheck({ ...deps, authorizer: new Authorizer(fakeDeps(deps)) })
  return {
    users,
    check,
    counts: authThrottle.counts,
    allow(...entries: readonly Entry[]): void {
      const complete = entries.map((entry) => ({ actions: ['All'], sourceIps: [], decision: 'Allow', ...entry }))
      acls.apply('update', ['app', [{ policyType: 'Custom', entries: complete }]])
    },
    setDefault(entry: Entry): void {
      const complete = { actions: ['All'], sourceIps: [], decision: 'Allow', ...entry }
      acls.apply('update', ['app', [{ policyType: 'Default', entries: [complete] }]])
    },
    request(code: number, overrides: Readonly<Record<string, string>> = {}, requestOptions: RequestOptions = {}) {
      const {
        by: username = 'app',
        secretKey = 'secret',
        from = '10.0.0.1',
        body = Buffer.alloc(0),
        version = 479,
        more: unsignedFields,
      } = requestOptions
      const header = { ...requiredFields, ...overrides }
      const signed =
        username === '' ? { header } : requestSigner({ accessKey: username, secretKey })({ code, header, body })
      const texts = Object.entries({ ...signed.header, ...unsignedFields }).filter(([, value]) => value !== undefined)
      const fields = Fields.ofRecord(Object.fromEntries(texts.map(([name, value]) => [name, String(value)])))
      return check.precheck({ code, version, fields, body, connection: { remoteHost: from } })
    },
  }
}

const bodyOf = (...topics: readonly string[]): Buffer => {
  const parts = topics.map((topic) => {
    const request = { topic, bornMs: 1, isBatch: false, flag: 0, body: Buffer.from('x'), properties: '' }
    return { queue: { queueId: 0 }, request }
  })
  return encodeSendParts(
    parts,
    parts.reduce((sum, part) => sum + sendPartLength(part), 0),
  )
}

const SEND = RequestCode.SEND_MESSAGE_V2

describe('authentication', () => {
  test('accepts the repetition of a change of the own password, although it is signed with the previous one', () => {
    const fixture = createFixture()
    const update = (username: string, password: string, code: number = RequestCode.AUTH_UPDATE_USER) =>
      fixture.request(
        code,
        { username },
        { by: 'root', secretKey: 'old', body: Buffer.from(JSON.stringify({ password })) },
      )
    expect(update('root', 'secret')).toBeUndefined()
    const rejected = { code: 16, remark: 'check signature failed.' }
    expect(update('root', 'guess')).toEqual(rejected)
    for (const change of [{ username: 'app' }, { userType: 'Normal' }, { userStatus: 'disable' }]) {
      const body = Buffer.from(JSON.stringify({ password: 'secret', ...change }))
      const signed = { by: 'root', secretKey: 'old', body }
      expect(fixture.request(RequestCode.AUTH_UPDATE_USER, { username: 'root' }, signed)).toEqual(rejected)
    }
    expect(update('app', 'secret')).toEqual(rejected)
    expect(update('root', 'secret', RequestCode.AUTH_DELETE_USER)).toEqual(rejected)
  })

  test('requires a valid signature from an enabled user', () => {
    const fixture = createFixture({ authorizationEnabled: false })
    expect(fixture.request(SEND, { b: 'T' })).toBeUndefined()
    const attempt = (requestOptions: Parameters<typeof fixture.request>[2]) =>
      fixture.request(SEND, { b: 'T' }, requestOptions)
    expect(attempt({ by: '' })).toEqual({ code: 16, remark: 'username cannot be null.' })
    expect(attempt({ by: 'nobody' })).toEqual({ code: 16, remark: 'check signature failed.' })
    expect(attempt({ secretKey: 'wrong' })).toEqual({ code: 16, remark: 'check signature failed.' })
    expect(attempt({ more: { b: 'U' } })).toEqual({ code: 16, remark: 'check signature failed.' })
    fixture.users.apply('update', ['app', { password: 'other' }, true])
    expect(attempt({})).toEqual({ code: 16, remark: 'check signature failed.' })
    expect(attempt({ secretKey: 'other' })).toBeUndefined()
    fixture.users.apply('update', ['app', { userStatus: 'disable' }, true])
    expect(attempt({ secretKey: 'other' })).toEqual({ code: 16, remark: 'User:app is disabled.' })
    expect(attempt({})).toEqual({ code: 16, remark: 'check signature failed.' })
  })

  test('is throttled after too many wrong signatures, and counts every rejection', () => {
    const fixture = createFixture()
    fixture.request(SEND, { b: 'T' })
    for (let i = 0; i < 3_000; i++) fixture.request(SEND, { b: 'T' }, { by: 'root', secretKey: `guess ${i}` })
    expect(fixture.counts).toEqual({ failed: 40, throttled: 2_960, denied: 1 })
    expect(fixture.request(SEND, { b: 'T' }, { by: 'root' })?.remark).toContain('too many times')
    expect(fixture.request(SEND, { b: 'T' }, { by: 'root', from: '10.0.0.2' })).toBeUndefined()
  })

  test('is skipped for whitelisted request codes', () => {
    const fixture = createFixture({ authorizationEnabled: false, authenticationWhitelist: ['34', String(SEND)] })
    expect(fixture.request(SEND, { b: 'T' }, { by: '' })).toBeUndefined()
    expect(fixture.request(RequestCode.PULL_MESSAGE, {}, { by: '' })).toMatchObject({ code: 16 })
  })

  test('accepts the unsigned query flag from clients up to 4.9.3', () => {
    const fixture = createFixture({ authorizationEnabled: false })
    const unsignedFields = { _UNIQUE_KEY_QUERY: 'true' }
    expect(
      fixture.request(RequestCode.QUERY_MESSAGE, { topic: 'T' }, { version: 399, more: unsignedFields }),
    ).toBeUndefined()
    expect(
      fixture.request(RequestCode.QUERY_MESSAGE, { topic: 'T' }, { version: 401, more: unsignedFields }),
    ).toMatchObject({ code: 16 })
  })
})

describe('authorization', () => {
  test('denies by default and allows everything for a super user', () => {
    const fixture = createFixture()
    expect(fixture.request(SEND, { b: 'T' })).toEqual({
      code: 16,
      remark: 'User:app has no permission to access Topic:T from 10.0.0.1, no matched policies.',
    })
    expect(fixture.request(SEND, { b: 'T' }, { by: 'root' })).toBeUndefined()
    expect(fixture.request(RequestCode.UPDATE_BROKER_CONFIG, {}, { by: 'root' })).toBeUndefined()
  })

  test.each<[string, readonly Entry[], boolean]>([
    ['an exact topic', [{ resource: 'Topic:orders' }], true],
    ['another topic', [{ resource: 'Topic:order' }], false],
    ['a prefix', [{ resource: 'Topic:ord*' }], true],
    ['all topics', [{ resource: 'Topic:*' }], true],
    ['everything', [{ resource: '*' }], true],
    ['groups', [{ resource: 'Group:orders' }], false],
    ['a matching action', [{ resource: 'Topic:orders', actions: ['Get', 'Pub'] }], true],
    ['other actions', [{ resource: 'Topic:orders', actions: ['Sub', 'Get'] }], false],
    ['a matching address', [{ resource: 'Topic:orders', sourceIps: ['127.0.0.1', '10.0.0.0/24'] }], true],
    ['other addresses', [{ resource: 'Topic:orders', sourceIps: ['10.0.1.0/24', '::1'] }], false],
    ['an exact name over a prefix', [{ resource: 'Topic:ord*', decision: 'Deny' }, { resource: 'Topic:orders' }], true],
    [
      'a longer prefix over a shorter one',
      [{ resource: 'Topic:ord*' }, { resource: 'Topic:orde*', decision: 'Deny' }],
      false,
    ],
    ['all topics over all resources', [{ resource: '*' }, { resource: 'Topic:*', decision: 'Deny' }], false],
    [
      'a denial of other actions',
      [{ resource: '*' }, { resource: 'Topic:orders', decision: 'Deny', actions: ['Sub'] }],
      true,
    ],
  ])('evaluates a policy with %s', (_what, entries, isAllowed) => {
    const fixture = createFixture()
    fixture.allow(...entries)
    expect(fixture.request(SEND, { b: 'orders' }) === undefined).toBe(isAllowed)
    // The second check is served from the cache.
    expect(fixture.request(SEND, { b: 'orders' }) === undefined).toBe(isAllowed)
  })

  test('uses the default policy if no custom policy matches', () => {
    const fixture = createFixture()
    fixture.setDefault({ resource: '*', decision: 'Deny' })
    expect(fixture.request(SEND, { b: 'T' })?.remark).toContain('the decision is deny.')
    fixture.allow({ resource: 'Topic:T' })
    expect(fixture.request(SEND, { b: 'T' })).toBeUndefined()
    expect(fixture.request(SEND, { b: 'U' })?.remark).toContain('the decision is deny.')
  })

  test('checks every topic and group in a request', () => {
    const fixture = createFixture()
    fixture.allow({ resource: 'Topic:T', actions: ['Sub'] }, { resource: 'Group:G', actions: ['Sub'] })
    const pull = (topic: string, consumerGroup: string) =>
      fixture.request(RequestCode.PULL_MESSAGE, { topic, consumerGroup })?.remark ?? 'done'
    expect(pull('T', 'G')).toBe('done')
    expect(pull('%RETRY%G', 'G')).toBe('done')
    expect(pull('T', 'H')).toContain('Group:H')
    expect(pull('%RETRY%H', 'G')).toContain('Group:H')
    const heartbeat = (topic: string) => {
      const consumerDataSet = [{ groupName: 'G', subscriptionDataSet: [{ topic }, { topic: '%RETRY%G' }] }]
      const body = Buffer.from(JSON.stringify({ clientID: 'c', consumerDataSet }))
      return fixture.request(RequestCode.HEART_BEAT, {}, { body })?.remark ?? 'done'
    }
    expect(heartbeat('T')).toBe('done')
    expect(heartbeat('U')).toContain('Topic:U')
    const ack = { consumerGroup: 'G', topic: '%RETRY%G_T' }
    expect(fixture.request(RequestCode.ACK_MESSAGE, ack)).toBeUndefined()
  })

  test('lets a consumer send to its retry topic', () => {
    const fixture = createFixture()
    fixture.allow({ resource: 'Group:G', actions: ['Sub'] })
    expect(fixture.request(SEND, { a: 'CLIENT_INNER_PRODUCER', b: '%RETRY%G' })).toBeUndefined()
    expect(fixture.request(RequestCode.SEND_MESSAGE, { topic: '%RETRY%G' })).toBeUndefined()
    expect(fixture.request(RaftmqCode.SEND_TO_MANY_QUEUES, {}, { body: bodyOf('%RETRY%G') })).toBeUndefined()
    expect(fixture.request(SEND, { a: 'G', b: '%RETRY%H' })?.remark).toContain('Group:H')
  })

  test('lets a producer respond to a transaction check that names the half message topic', () => {
    const fixture = createFixture()
    fixture.allow({ resource: 'Topic:T', actions: ['Pub'] })
    const end = (topic: string) => fixture.request(RequestCode.END_TRANSACTION, { topic })
    expect(end('RMQ_SYS_TRANS_HALF_TOPIC')).toBeUndefined()
    expect(end('T')).toBeUndefined()
    expect(end('U')?.remark).toContain('Topic:U')
  })

  test('lets consumers reply through the reply topic only', () => {
    const fixture = createFixture()
    const { SEND_REPLY_MESSAGE, SEND_REPLY_MESSAGE_V2 } = RequestCode
    expect(fixture.request(SEND_REPLY_MESSAGE, { topic: 'C_REPLY_TOPIC' })?.remark).toContain('any Topic')
    fixture.allow({ resource: 'Topic:T', actions: ['Sub'] })
    expect(fixture.request(SEND_REPLY_MESSAGE, { topic: 'C_REPLY_TOPIC' })).toBeUndefined()
    expect(fixture.request(SEND_REPLY_MESSAGE_V2, { b: 'C_REPLY_TOPIC' })).toBeUndefined()
    expect(fixture.request(SEND_REPLY_MESSAGE_V2, { b: 'space%C_REPLY_TOPIC' })).toBeUndefined()
    expect(fixture.request(SEND_REPLY_MESSAGE, { topic: 'T' })?.remark).toContain('Topic:T')
    expect(fixture.request(SEND_REPLY_MESSAGE_V2, { b: 'T' })?.remark).toContain('Topic:T')
  })

  test('lets a producer unregister with an empty consumer group', () => {
    const fixture = createFixture()
    const leaving = { clientID: 'c', producerGroup: 'P' }
    expect(fixture.request(RequestCode.UNREGISTER_CLIENT, { ...leaving, consumerGroup: '' })).toBeUndefined()
    expect(fixture.request(RequestCode.UNREGISTER_CLIENT, { ...leaving, consumerGroup: 'G' })?.remark).toContain(
      'Group:G',
    )
  })

  test('reports SEND_TO_MANY_QUEUES as unsupported if a topic is denied, so that the producer falls back to single sends', () => {
    const fixture = createFixture()
    fixture.allow({ resource: 'Topic:T' })
    expect(fixture.request(RaftmqCode.SEND_TO_MANY_QUEUES, {}, { body: bodyOf('T', 'T') })).toBeUndefined()
    expect(fixture.request(RaftmqCode.SEND_TO_MANY_QUEUES, {}, { body: bodyOf('T', 'U') })).toMatchObject({ code: 3 })
  })

  test('is skipped for whitelisted request codes, and uses the unverified user name if authentication is disabled', () => {
    const fixture = createFixture({ authenticationEnabled: false, authorizationWhitelist: ['17'] })
    expect(fixture.request(17, { topic: 'T' })).toBeUndefined()
    expect(fixture.request(SEND, { b: 'T' }, { by: '' })?.remark).toContain('Authorization failed')
    expect(fixture.request(SEND, { b: 'T' }, { by: 'nobody' })?.remark).toBe('User:nobody not found.')
    expect(fixture.request(SEND, { b: 'T' }, { by: 'root', secretKey: 'wrong' })).toBeUndefined()
  })

  test('denies a malformed request that is verified for a name server', () => {
    const fixture = createFixture({ authenticationEnabled: false })
    fixture.allow({ resource: '*' })
    const { DELETE_TOPIC_IN_BROKER: code, DELETE_TOPIC_IN_NAMESRV: signedCode } = RequestCode
    const call = { code, signedCode, version: 479, body: Buffer.alloc(0), connection: { remoteHost: '10.0.0.1' } }
    expect(fixture.check.precheck({ ...call, fields: Fields.ofRecord({ AccessKey: 'app' }) })).toEqual({
      code: 16,
      remark: 'parse authorization context error.',
    })
  })
})

test('accepts a repeated signature only with the same content and user, and until the user changes', () => {
  const { check, users } = createFixture()
  const session = new ForwardedSession('10.0.0.1', 1)
  const content = Buffer.from('20260101T000000Z')
  const valid = { username: 'app', content, signature: new SigningKey('secret').sign('', [content]) }
  const verify =
    (overrides: Partial<typeof valid> = {}) =>
    () =>
      check.verify({ session, principal: { username: 'app', credentials: { ...valid, ...overrides } } }, true)
  for (const forged of [{ content: Buffer.from('20260101T000001Z') }, { signature: 'x' }, { username: 'nobody' }]) {
    expect(verify()).not.toThrow()
    expect(verify(forged)).toThrow('check signature failed')
  }
  users.apply('update', ['app', { password: 'changed' }, true])
  expect(verify()).toThrow('check signature failed')
})
