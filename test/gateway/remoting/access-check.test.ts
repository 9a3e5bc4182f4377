import { describe, expect, test } from 'vitest'
import { Acls, type PolicyEntry } from '../../../src/broker/metadata/acls.ts'
import { Users } from '../../../src/broker/metadata/users.ts'
import { encodeSendParts, sendPartLength } from '../../../src/message/send-parts.ts'
import { RaftmqCode, RequestCode } from '../../../src/remoting/codes.ts'
import { Fields } from '../../../src/remoting/fields.ts'
import { requestSigner } from '../../../src/remoting/signature.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { AuthThrottle } from '../../../src/net/auth-throttle.ts'
import { requiredFields } from './bindings/request-headers.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { type AccessCheckDeps, AccessCheck } from '../../../src/gateway/remoting/access-check.ts'
import { type AuthorizerDeps, Authorizer } from '../../../src/broker/auth/authorizer.ts'

type Entry = Partial<PolicyEntry> & { readonly resource: string }

interface How {
  readonly by?: string
  readonly secretKey?: string
  readonly from?: string
  readonly body?: Buffer
  readonly version?: number
  /** Fields that are not signed. */
  readonly more?: Readonly<Record<string, string>>
}

function worldOf(options: Partial<AccessCheckDeps['options'] & AuthorizerDeps['options']> = {}) {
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
  const check = new AccessCheck({ ...deps, authorizer: new Authorizer(deps) })
  return {
    users,
    check,
    counts: authThrottle.counts,
    allow(...entries: readonly Entry[]): void {
      const whole = entries.map((entry) => ({ actions: ['All'], sourceIps: [], decision: 'Allow', ...entry }))
      acls.apply('update', ['app', [{ policyType: 'Custom', entries: whole }]])
    },
    byDefault(entry: Entry): void {
      const whole = { actions: ['All'], sourceIps: [], decision: 'Allow', ...entry }
      acls.apply('update', ['app', [{ policyType: 'Default', entries: [whole] }]])
    },
    ask(code: number, given: Readonly<Record<string, string>> = {}, how: How = {}) {
      const { by = 'app', secretKey = 'secret', from = '10.0.0.1', body = Buffer.alloc(0), version = 479, more } = how
      const header = { ...requiredFields, ...given }
      const signed = by === '' ? { header } : requestSigner({ accessKey: by, secretKey })({ code, header, body })
      const texts = Object.entries({ ...signed.header, ...more }).filter(([, value]) => value !== undefined)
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
  test('requires a valid signature from an enabled user', () => {
    const world = worldOf({ authorizationEnabled: false })
    expect(world.ask(SEND, { b: 'T' })).toBeUndefined()
    const refused = (how: Parameters<typeof world.ask>[2]) => world.ask(SEND, { b: 'T' }, how)
    expect(refused({ by: '' })).toEqual({ code: 16, remark: 'username cannot be null.' })
    expect(refused({ by: 'nobody' })).toEqual({ code: 16, remark: 'check signature failed.' })
    expect(refused({ secretKey: 'wrong' })).toEqual({ code: 16, remark: 'check signature failed.' })
    expect(refused({ more: { b: 'U' } })).toEqual({ code: 16, remark: 'check signature failed.' })
    world.users.apply('update', ['app', { password: 'other' }, true])
    expect(refused({})).toEqual({ code: 16, remark: 'check signature failed.' })
    expect(refused({ secretKey: 'other' })).toBeUndefined()
    world.users.apply('update', ['app', { userStatus: 'disable' }, true])
    expect(refused({ secretKey: 'other' })).toEqual({ code: 16, remark: 'User:app is disabled.' })
    expect(refused({})).toEqual({ code: 16, remark: 'check signature failed.' })
  })

  test('is throttled after too many wrong signatures, and counts every rejection', () => {
    const world = worldOf()
    world.ask(SEND, { b: 'T' })
    for (let i = 0; i < 3_000; i++) world.ask(SEND, { b: 'T' }, { by: 'root', secretKey: `guess ${i}` })
    expect(world.counts).toEqual({ failed: 40, throttled: 2_960, denied: 1 })
    expect(world.ask(SEND, { b: 'T' }, { by: 'root' })?.remark).toContain('too many times')
    expect(world.ask(SEND, { b: 'T' }, { by: 'root', from: '10.0.0.2' })).toBeUndefined()
  })

  test('is skipped for whitelisted request codes', () => {
    const world = worldOf({ authorizationEnabled: false, authenticationWhitelist: ['34', String(SEND)] })
    expect(world.ask(SEND, { b: 'T' }, { by: '' })).toBeUndefined()
    expect(world.ask(RequestCode.PULL_MESSAGE, {}, { by: '' })).toMatchObject({ code: 16 })
  })

  test('accepts the unsigned query flag from clients up to 4.9.3', () => {
    const world = worldOf({ authorizationEnabled: false })
    const more = { _UNIQUE_KEY_QUERY: 'true' }
    expect(world.ask(RequestCode.QUERY_MESSAGE, { topic: 'T' }, { version: 399, more })).toBeUndefined()
    expect(world.ask(RequestCode.QUERY_MESSAGE, { topic: 'T' }, { version: 401, more })).toMatchObject({ code: 16 })
  })
})

describe('authorization', () => {
  test('denies by default and allows everything for a super user', () => {
    const world = worldOf()
    expect(world.ask(SEND, { b: 'T' })).toEqual({
      code: 16,
      remark: 'User:app has no permission to access Topic:T from 10.0.0.1, no matched policies.',
    })
    expect(world.ask(SEND, { b: 'T' }, { by: 'root' })).toBeUndefined()
    expect(world.ask(RequestCode.UPDATE_BROKER_CONFIG, {}, { by: 'root' })).toBeUndefined()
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
    const world = worldOf()
    world.allow(...entries)
    expect(world.ask(SEND, { b: 'orders' }) === undefined).toBe(isAllowed)
    // The second check is served from the cache.
    expect(world.ask(SEND, { b: 'orders' }) === undefined).toBe(isAllowed)
  })

  test('uses the default policy if no custom policy matches', () => {
    const world = worldOf()
    world.byDefault({ resource: '*', decision: 'Deny' })
    expect(world.ask(SEND, { b: 'T' })?.remark).toContain('the decision is deny.')
    world.allow({ resource: 'Topic:T' })
    expect(world.ask(SEND, { b: 'T' })).toBeUndefined()
    expect(world.ask(SEND, { b: 'U' })?.remark).toContain('the decision is deny.')
  })

  test('checks every topic and group in a request', () => {
    const world = worldOf()
    world.allow({ resource: 'Topic:T', actions: ['Sub'] }, { resource: 'Group:G', actions: ['Sub'] })
    const pull = (topic: string, consumerGroup: string) =>
      world.ask(RequestCode.PULL_MESSAGE, { topic, consumerGroup })?.remark ?? 'done'
    expect(pull('T', 'G')).toBe('done')
    expect(pull('%RETRY%G', 'G')).toBe('done')
    expect(pull('T', 'H')).toContain('Group:H')
    expect(pull('%RETRY%H', 'G')).toContain('Group:H')
    const heartbeat = (topic: string) => {
      const consumerDataSet = [{ groupName: 'G', subscriptionDataSet: [{ topic }, { topic: '%RETRY%G' }] }]
      const body = Buffer.from(JSON.stringify({ clientID: 'c', consumerDataSet }))
      return world.ask(RequestCode.HEART_BEAT, {}, { body })?.remark ?? 'done'
    }
    expect(heartbeat('T')).toBe('done')
    expect(heartbeat('U')).toContain('Topic:U')
    const ack = { consumerGroup: 'G', topic: '%RETRY%G_T' }
    expect(world.ask(RequestCode.ACK_MESSAGE, ack)).toBeUndefined()
  })

  test('lets a consumer send to its retry topic', () => {
    const world = worldOf()
    world.allow({ resource: 'Group:G', actions: ['Sub'] })
    expect(world.ask(SEND, { a: 'CLIENT_INNER_PRODUCER', b: '%RETRY%G' })).toBeUndefined()
    expect(world.ask(RequestCode.SEND_MESSAGE, { topic: '%RETRY%G' })).toBeUndefined()
    expect(world.ask(RaftmqCode.SEND_TO_MANY_QUEUES, {}, { body: bodyOf('%RETRY%G') })).toBeUndefined()
    expect(world.ask(SEND, { a: 'G', b: '%RETRY%H' })?.remark).toContain('Group:H')
  })

  test('lets a producer respond to a transaction check that names the half message topic', () => {
    const world = worldOf()
    world.allow({ resource: 'Topic:T', actions: ['Pub'] })
    const end = (topic: string) => world.ask(RequestCode.END_TRANSACTION, { topic })
    expect(end('RMQ_SYS_TRANS_HALF_TOPIC')).toBeUndefined()
    expect(end('T')).toBeUndefined()
    expect(end('U')?.remark).toContain('Topic:U')
  })

  test('allows replies to the reply topic only', () => {
    const world = worldOf()
    const { SEND_REPLY_MESSAGE, SEND_REPLY_MESSAGE_V2 } = RequestCode
    expect(world.ask(SEND_REPLY_MESSAGE, { topic: 'C_REPLY_TOPIC' })).toBeUndefined()
    expect(world.ask(SEND_REPLY_MESSAGE_V2, { b: 'C_REPLY_TOPIC' })).toBeUndefined()
    expect(world.ask(SEND_REPLY_MESSAGE_V2, { b: 'space%C_REPLY_TOPIC' })).toBeUndefined()
    expect(world.ask(SEND_REPLY_MESSAGE, { topic: 'T' })?.remark).toContain('Topic:T')
    expect(world.ask(SEND_REPLY_MESSAGE_V2, { b: 'T' })?.remark).toContain('Topic:T')
  })

  test('lets a producer unregister with an empty consumer group', () => {
    const world = worldOf()
    const leaving = { clientID: 'c', producerGroup: 'P' }
    expect(world.ask(RequestCode.UNREGISTER_CLIENT, { ...leaving, consumerGroup: '' })).toBeUndefined()
    expect(world.ask(RequestCode.UNREGISTER_CLIENT, { ...leaving, consumerGroup: 'G' })?.remark).toContain('Group:G')
  })

  test('reports SEND_TO_MANY_QUEUES as unsupported if a topic is denied, so that the producer falls back to single sends', () => {
    const world = worldOf()
    world.allow({ resource: 'Topic:T' })
    expect(world.ask(RaftmqCode.SEND_TO_MANY_QUEUES, {}, { body: bodyOf('T', 'T') })).toBeUndefined()
    expect(world.ask(RaftmqCode.SEND_TO_MANY_QUEUES, {}, { body: bodyOf('T', 'U') })).toMatchObject({ code: 3 })
  })

  test('is skipped for whitelisted request codes, and uses the unverified user name if authentication is disabled', () => {
    const world = worldOf({ authenticationEnabled: false, authorizationWhitelist: ['17'] })
    expect(world.ask(17, { topic: 'T' })).toBeUndefined()
    expect(world.ask(SEND, { b: 'T' }, { by: '' })?.remark).toContain('Authorization failed')
    expect(world.ask(SEND, { b: 'T' }, { by: 'nobody' })?.remark).toBe('User:nobody not found.')
    expect(world.ask(SEND, { b: 'T' }, { by: 'root', secretKey: 'wrong' })).toBeUndefined()
  })

  test('denies a malformed request that is verified for a name server', () => {
    const world = worldOf({ authenticationEnabled: false })
    world.allow({ resource: '*' })
    const { DELETE_TOPIC_IN_BROKER: code, DELETE_TOPIC_IN_NAMESRV: signedCode } = RequestCode
    const call = { code, signedCode, version: 479, body: Buffer.alloc(0), connection: { remoteHost: '10.0.0.1' } }
    expect(world.check.precheck({ ...call, fields: Fields.ofRecord({ AccessKey: 'app' }) })).toEqual({
      code: 16,
      remark: 'parse authorization context error.',
    })
  })
})
