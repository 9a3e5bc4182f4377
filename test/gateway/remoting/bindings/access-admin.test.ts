import { describe, expect, test } from 'vitest'
import { RequestCode } from '../../../../src/remoting/codes.ts'
import { parseJson } from '../../../../src/net/json-dialect.ts'
import { createHarness, type TestReply } from './harness.ts'

const json = (reply: TestReply): unknown => (reply.bytes.length === 0 ? undefined : parseJson(reply.bytes.toString()))
const summary = ({ code, remark }: TestReply): string => `${code} ${remark ?? ''}`.trim()

const policy = (entry: Readonly<Record<string, unknown>>) => ({
  policies: [{ entries: [{ resource: 'Topic:T', actions: ['Pub'], decision: 'Allow', ...entry }] }],
})
const by = (AccessKey: string, username: string) => ({ AccessKey, username })

function access() {
  const harness = createHarness()
  const request = (code: number, header: Readonly<Record<string, string>>, body: unknown = {}): Promise<TestReply> =>
    harness.sendRequest(code, header, JSON.stringify(body))
  return { request }
}

describe('users', () => {
  test('can be created, read, updated and deleted', async () => {
    const { request } = access()
    const user = { username: 'app', password: 'p' }
    expect(summary(await request(RequestCode.AUTH_CREATE_USER, { username: 'app' }, user))).toBe('0')
    expect(summary(await request(RequestCode.AUTH_CREATE_USER, { username: 'app' }, user))).toBe('0')
    expect(summary(await request(RequestCode.AUTH_CREATE_USER, { username: 'app' }, { password: 'q' }))).toBe(
      '16 The user is existed',
    )
    await request(RequestCode.AUTH_UPDATE_USER, { username: 'app' }, { userStatus: 'DISABLE', userType: 'none' })
    const shown = { username: 'app', userType: 'Normal', userStatus: 'disable' }
    expect(json(await request(RequestCode.AUTH_GET_USER, { username: 'app' }))).toEqual(shown)
    expect(json(await request(RequestCode.AUTH_LIST_USER, { filter: 'pp' }))).toEqual([shown])
    expect(json(await request(RequestCode.AUTH_LIST_USER, { filter: 'x' }))).toBeUndefined()
    await request(RequestCode.AUTH_DELETE_USER, { username: 'app' })
    expect(json(await request(RequestCode.AUTH_GET_USER, { username: 'app' }))).toBeUndefined()
    expect(summary(await request(RequestCode.AUTH_DELETE_USER, { username: 'app' }))).toBe('0')
    expect(summary(await request(RequestCode.AUTH_UPDATE_USER, { username: 'app' }, {}))).toBe(
      '16 The user is not exist',
    )
  })

  test('require a name and a password', async () => {
    const { request } = access()
    expect(summary(await request(RequestCode.AUTH_CREATE_USER, {}, { password: 'p' }))).toBe('29 The username is blank')
    expect(summary(await request(RequestCode.AUTH_GET_USER, { username: ' ' }))).toBe('29 The username is blank')
    expect(summary(await request(RequestCode.AUTH_CREATE_USER, { username: 'a' }, {}))).toMatch(
      /^16 password can not be blank/,
    )
    expect(summary(await request(RequestCode.AUTH_CREATE_USER, { username: 'a' }, { password: '******' }))).toMatch(
      /^29 .*mask/,
    )
    expect(summary(await request(RequestCode.AUTH_DELETE_USER, {}))).toBe('16 username can not be blank')
    expect(
      (await createHarness().sendRequest(RequestCode.AUTH_CREATE_USER, { username: 'a' }, 'no JSON')).code,
    ).not.toBe(0)
  })

  test('of type Super can only be managed by super users', async () => {
    const { request } = access()
    await request(RequestCode.AUTH_CREATE_USER, { username: 'root' }, { password: 'p', userType: 'super' })
    await request(RequestCode.AUTH_CREATE_USER, { username: 'app' }, { password: 'p' })
    const responses = [
      await request(RequestCode.AUTH_CREATE_USER, by('app', 'two'), { password: 'p', userType: 'Super' }),
      await request(RequestCode.AUTH_UPDATE_USER, by('app', 'app'), { userType: 'Super' }),
      await request(RequestCode.AUTH_UPDATE_USER, by('app', 'root'), { password: 'mine' }),
      await request(RequestCode.AUTH_DELETE_USER, by('app', 'root')),
      await request(RequestCode.AUTH_UPDATE_USER, by('root', 'app'), { userType: 'Super' }),
    ].map(summary)
    const rejected = '16 The super user can only be update by super user'
    expect(responses).toEqual(['1 The super user can only be create by super user', rejected, rejected, rejected, '0'])
  })
})

describe('ACLs', () => {
  test('can be created, read and deleted per resource', async () => {
    const { request } = access()
    await request(RequestCode.AUTH_CREATE_USER, { username: 'app' }, { password: 'p' })
    const subject = 'User:app'
    expect(summary(await request(RequestCode.AUTH_CREATE_ACL, { subject }, policy({})))).toBe('0')
    await request(RequestCode.AUTH_CREATE_ACL, { subject }, policy({ resource: 'group:g*', sourceIps: ['10.0.0.0/8'] }))
    await request(RequestCode.AUTH_UPDATE_ACL, { subject }, policy({ actions: ['sub', 'pub'], decision: 'DENY' }))
    const topic = { actions: ['Pub', 'Sub'], decision: 'Deny', resource: 'Topic:T', sourceIps: [] }
    const group = { actions: ['Pub'], decision: 'Allow', resource: 'Group:g*', sourceIps: ['10.0.0.0/8'] }
    const acl = (...entries: readonly unknown[]) => ({ subject, policies: [{ policyType: 'Custom', entries }] })
    expect(json(await request(RequestCode.AUTH_GET_ACL, { subject }))).toEqual(acl(topic, group))
    expect(json(await request(RequestCode.AUTH_LIST_ACL, { resourceFilter: 'Group' }))).toEqual([acl(group)])
    expect(json(await request(RequestCode.AUTH_LIST_ACL, { subjectFilter: 'else' }))).toBeUndefined()
    await request(RequestCode.AUTH_DELETE_ACL, { subject, resource: 'Topic:T' })
    expect(json(await request(RequestCode.AUTH_GET_ACL, { subject }))).toEqual(acl(group))
    await request(RequestCode.AUTH_DELETE_ACL, { subject })
    expect(json(await request(RequestCode.AUTH_GET_ACL, { subject }))).toBeUndefined()
  })

  test('are deleted with their user', async () => {
    const { request } = access()
    const subject = 'User:app'
    await request(RequestCode.AUTH_CREATE_USER, { username: 'app' }, { password: 'p' })
    await request(RequestCode.AUTH_CREATE_ACL, { subject }, policy({}))
    await request(RequestCode.AUTH_DELETE_USER, { username: 'app' })
    expect(summary(await request(RequestCode.AUTH_GET_ACL, { subject }))).toBe('16 The subject is not exist.')
    await request(RequestCode.AUTH_CREATE_USER, { username: 'app' }, { password: 'p' })
    expect(json(await request(RequestCode.AUTH_GET_ACL, { subject }))).toBeUndefined()
  })

  test.each([
    [{ resource: '' }, 'The resource is null.'],
    ...['Queue:x', 'orders', 'Topic', 'Group:'].map((resource): [{ resource: string }, string] => [
      { resource },
      `The resource ${resource} needs a type and a name; write Topic:NAME, Group:NAME, Cluster:NAME or *.`,
    ]),
    ...['Topic:a, Topic:b', 'Topic:*,Group:*', 'Topic:MQTT/a；topic:b', 'Cluster:c Group:g'].map(
      (resource): [{ resource: string }, string] => [
        { resource },
        `The resource ${resource} is a list; add one rule for each resource.`,
      ],
    ),
    ...['Topic:a,b', 'Topic: a', 'Group:a*b*', 'Topic:*-orders'].map((resource): [{ resource: string }, string] => [
      { resource },
      `The resource ${resource} matches nothing; give one name of letters, digits and %|_-, which may end with *.`,
    ]),
    [{ actions: [] }, 'The actions is empty.'],
    [{ actions: ['Any'] }, 'The actions can not be Any.'],
    [{ actions: ['Pub', 'Sbu'] }, 'The action "Sbu" is unknown; use All, Pub, Sub, Create, Update, Delete, Get, List.'],
    [{ sourceIps: [''] }, 'The source ip is empty.'],
    [{ sourceIps: ['10.0.0.0/33'] }, 'The source ip is invalid.'],
    [{ sourceIps: ['localhost'] }, 'The source ip is invalid.'],
    [{ decision: 'maybe' }, 'The decision is null or illegal.'],
  ])('reject the entry %j', async (entry, why) => {
    const { request } = access()
    await request(RequestCode.AUTH_CREATE_USER, { username: 'app' }, { password: 'p' })
    expect(summary(await request(RequestCode.AUTH_CREATE_ACL, { subject: 'User:app' }, policy(entry)))).toBe(
      `16 ${why}`,
    )
  })

  test('reject an unknown or invalid subject', async () => {
    const { request } = access()
    const create = (subject: string, body: unknown) => request(RequestCode.AUTH_CREATE_ACL, { subject }, body)
    expect(summary(await create('User:x', policy({})))).toBe('16 The subject of User:x is not exist.')
    expect(summary(await create('Role:x', policy({})))).toBe('16 The subject Role:x is not User:NAME.')
    expect(summary(await create('User:x', {}))).toBe('1 The body of acl is null')
    expect(summary(await request(RequestCode.AUTH_DELETE_ACL, { subject: 'User:x' }))).toBe(
      '16 The subject is not exist.',
    )
    const wrong = { subject: 'User:x', resource: 'Queue:x' }
    expect(summary(await request(RequestCode.AUTH_DELETE_ACL, wrong))).toBe('16 The resource Queue:x is invalid.')
  })
})
