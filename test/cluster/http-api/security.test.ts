import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { get } from 'node:https'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { Producer } from '../../../src/client/index.ts'
import { type ChaosController, ChaosState } from '../../../src/http-api/api/chaos.ts'
import { API_BASE, hasBody, pathFields, type Route, routes } from '../../../src/http-api/api/routes.ts'
import { ApiError } from '../../../src/http-api/api/schemas.ts'
import type { ConsoleOptions, RunningConsole } from '../../../src/http-api/index.ts'
import type { Cluster } from '../../../src/index.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { nodePaths, pem } from '../../support/certificates.ts'
import { until } from '../../support/until.ts'
import { Api, basic, consoleOf, type Headers, raw } from './harness.ts'
import { startCluster } from '../../support/cluster.ts'
import { PATIENT_SENDS } from '../../support/tolerate-stalls.ts'

const json = { 'content-type': 'application/json' }
let cluster: Cluster
let web: RunningConsole

async function another(options: Partial<ConsoleOptions>): Promise<RunningConsole> {
  const running = await consoleOf(cluster.namesrv, options)
  onTestFinished(() => running.close())
  return running
}

describe('with a cluster that has no authentication', () => {
  const errors: object[] = []
  const directory = mkdtempSync(join(tmpdir(), 'raftmq-'))

  beforeAll(async () => {
    const assetsDirectory = join(directory, 'public')
    mkdirSync(join(assetsDirectory, 'assets'), { recursive: true })
    for (const file of ['public/index.html', 'public/assets/a.js', 'secret']) writeFileSync(join(directory, file), file)
    cluster = await startCluster({ nodes: 1 })
    const log = { ...silentLog, error: (fields: object) => void errors.push(fields) }
    web = await consoleOf(cluster.namesrv, { assetsDirectory, allowedHosts: ['mq.example'], log })
  })

  afterAll(async () => {
    await web.close()
    await cluster.close()
    rmSync(directory, { recursive: true })
  })

  test.each([
    [{ host: '0.0.0.0' }, 'plain text'],
    [{ host: '0.0.0.0', allowPlaintext: true }, 'login cannot be enforced'],
    [{ login: true }, 'login cannot be enforced'],
    [{ allowedHosts: ['*'] }, 'DNS rebinding'],
  ])('refuses to start with %j', async (options, reason) => {
    await expect(another(options)).rejects.toThrow(reason)
  })

  test.each<[Headers, number]>([
    [{ host: 'localhost:1' }, 200],
    [{ host: 'MQ.example' }, 200],
    [{ host: 'evil.example' }, 403],
    [{ host: '127.0.0.1.evil.example', origin: 'http://127.0.0.1.evil.example' }, 403],
    [{ host: 'localhost:1', origin: 'http://localhost:1' }, 200],
    [{ host: 'localhost:1', origin: 'http://localhost:2' }, 403],
    [{ origin: 'null' }, 403],
    [{ 'sec-fetch-site': 'same-site' }, 403],
    [{ 'content-type': 'text/plain' }, 415],
    [{ 'content-type': 'text/plain; application/json' }, 415],
  ])('answers a write with the headers %j with %i', async (headers, status) => {
    const request = { method: 'POST', path: `${API_BASE}/topics/t/messages`, body: '{"body":"x"}' }
    expect((await raw(web.url, { ...request, headers: { ...json, ...headers } })).status).toBe(status)
  })

  test('limits bodies, with and without a declared length', async () => {
    const request = { method: 'POST', path: `${API_BASE}/topics`, body: ' '.repeat(70_000) }
    for (const headers of [json, { ...json, 'transfer-encoding': 'chunked' }]) {
      expect((await raw(web.url, { ...request, headers })).status).toBe(413)
    }
  })

  test('stops decompressing in a list of bodies that expand enormously', async () => {
    const topic = 'bombs'
    const bytes = 16 * 1024 * 1024
    const api = new Api(web)
    await api.call('createTopic', { topic, queues: 1 })
    await using producer = new Producer({ namesrv: cluster.namesrv, maxBodyBytes: bytes, ...PATIENT_SENDS })
    await producer.start()
    for (let sent = 0; sent < 5; sent++) await producer.send({ topic, body: Buffer.alloc(bytes, 'x') })
    const items = await until('all are readable', async () => {
      const tail = await api.call('tailMessages', { topic })
      return tail.items.length >= 5 && tail.items
    })
    expect(items.slice(0, 5).map(({ body }) => body.length)).toEqual([16_384, 16_384, 16_384, 16_384, 0])
    const scan = await api.call('scanMessages', { topic, filter: "$body NOT CONTAINS 'y'" })
    expect([scan.items, scan.unreadable]).toEqual([[], scan.scanned])
  })

  test('serves the front end under a content security policy, and no other files', async () => {
    const page = await raw(web.url, { path: '/topics/%25DLQ%25g' })
    expect(page).toMatchObject({ text: 'public/index.html', headers: { 'cache-control': 'no-cache' } })
    expect(page.headers['content-security-policy']).toMatch(/default-src 'self'.*frame-ancestors 'none'/)
    expect((await raw(web.url, { path: '/assets/a.js' })).headers['cache-control']).toContain('immutable')
    expect((await raw(web.url, { path: '/assets/b.js' })).status).toBe(404)
    for (const path of ['/../secret', '/%2e%2e/secret', '/assets/..%2f..%2fsecret', '/..%5csecret', '/%00']) {
      expect((await raw(web.url, { path })).text).not.toBe('secret')
    }
    expect((await raw(web.url, { path: `${API_BASE}/missing` })).headers['x-content-type-options']).toBe('nosniff')
  })

  test('describes every route in the OpenAPI document', async () => {
    const { text } = await raw(web.url, { path: `${API_BASE}/openapi.json` })
    const ids = Array.from(text.matchAll(/"operationId":"(\w+)"/g), ([, id = '']) => id)
    expect(ids.sort()).toEqual(Object.keys(routes).sort())
    expect(JSON.parse(text).paths['/api/v1/topics/{topic}/ack'].post).toMatchObject({
      parameters: [{ name: 'topic', in: 'path', required: true }],
      requestBody: { content: { 'application/json': { schema: { required: ['group', 'receipt'] } } } },
    })
  })

  test('answers hostile input on every route with a well-formed response', async () => {
    await new Api(web).call('createGroup', { group: 't' })
    const tokens = ['[["broker-a",[9007199254740991]]]', '["t","broker-a",9007199254740991,0,"x"]'].map((token) =>
      Buffer.from(token).toString('base64url'),
    )
    const hostile: unknown[] = [
      '',
      ' ',
      '%',
      '%RETRY%',
      '__proto__',
      '\u0000',
      '\u0001\u0002',
      '||',
      '😀',
      'x'.repeat(255),
      ...tokens,
      0,
      -1,
      1.5,
      2 ** 31,
      2 ** 53 - 1,
      null,
      true,
      [],
      [''],
      ['\u0001'],
      {},
      { TAGS: '\u0002', DELAY: 'x' },
    ]
    const valid: Readonly<Record<string, unknown>> = {
      broker: 'broker-a',
      queueId: 0,
      queueOffset: 0,
      actions: ['Pub'],
      decision: 'Allow',
      settings: {},
      to: 'first',
      flush: 'sync',
      replication: 'sync',
      change: 'promote',
      fault: 'kill',
      receipt: tokens[1],
      filter: 'TRUE',
    }
    // Deletions come last, so that the other routes find their topic and group.
    const all = Object.values<Route>(routes).sort(
      (a, b) => Number(a.method === 'DELETE') - Number(b.method === 'DELETE'),
    )
    for (const route of all) {
      const names = Object.keys(route.input.shape)
      const required = names.filter((name) => !route.input.shape[name].safeParse(undefined).success)
      const base = required.map((name) => [name, valid[name] ?? 't'] as const)
      const field = fc.tuple(fc.constantFrom('__proto__', ...names), fc.constantFrom(...hostile))
      for (const changes of await fc.sample(fc.array(field, { maxLength: 2 }), {
        seed: 39,
        numRuns: 4 * names.length + 1,
      })) {
        const fields = new Map<string, unknown>([...base, ...changes])
        let path = API_BASE + route.path.replace(/:(\w+)/g, (_, name) => encodeURIComponent(String(fields.get(name))))
        for (const name of pathFields(route)) fields.delete(name)
        const query = [...fields].map(([name, value]): [string, string] => [name, String(value)])
        if (!hasBody(route)) path += `?${String(new URLSearchParams(query))}`
        const body = hasBody(route) ? JSON.stringify(Object.fromEntries(fields)) : ''
        const { status, text } = await raw(web.url, { method: route.method, path, headers: json, body })
        const schema = status === 200 ? route.output : ApiError
        expect(schema.safeParse(JSON.parse(text)).success, `${route.method} ${path} ${body}: ${text}`).toBe(true)
      }
    }
    expect(errors).toEqual([])
  })

  test('survives corrupted HTTP', async () => {
    const request = `POST ${API_BASE}/topics/t/ack?a=%ff HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n`
    const edits = fc.array(fc.tuple(fc.nat(request.length - 1), fc.nat(255)), { maxLength: 3 })
    for (const [changes, cut] of await fc.sample(fc.tuple(edits, fc.nat(12)), { seed: 39, numRuns: 300 })) {
      const bytes = Buffer.from(request)
      for (const [at, byte] of changes) bytes[at] = byte
      const socket = connect(Number(new URL(web.url).port), '127.0.0.1').on('error', () => undefined)
      await new Promise((resolve) =>
        socket
          .end(bytes.subarray(0, bytes.length - cut))
          .resume()
          .once('close', resolve),
      )
    }
    expect(errors).toEqual([])
    expect((await raw(web.url, { path: '/healthz', headers: { host: 'pod.cluster' } })).status).toBe(200)
  })
})

describe('with a secured cluster', () => {
  const logged: object[] = []
  const injected: object[] = []
  const idle = { phase: 'idle', load: null, topic: null, startedAtMs: null, series: [], events: [], error: null }
  const counts = { sent: 0, acknowledged: 0, failed: 0, verified: 0, lost: 0, duplicated: 0 }
  const chaos: ChaosController = {
    state: () => ChaosState.parse({ ...idle, counts, ratePerSecond: null, verdict: null }),
    async inject({ fault }) {
      injected.push({ fault })
      const description = { fault, broker: 'broker-a', nodes: ['n0'], startedAtMs: 0, endsAtMs: null }
      return { description, healed: Promise.resolve(), heal: async () => undefined }
    },
    list: () => [],
    wait: async () => undefined,
    start: async () => undefined,
    stop: async () => undefined,
    heal: async () => undefined,
  }
  let root: Api

  async function user(username: string, rules: Readonly<Record<string, string[]>>): Promise<Api> {
    await root.call('createUser', { username, password: 'user:secret' })
    for (const [resource, actions] of Object.entries(rules)) {
      await root.call('setAclRule', { username, resource, actions, decision: 'Allow' })
    }
    return new Api(web, basic(username, 'user:secret'))
  }

  beforeAll(async () => {
    const properties = {
      authenticationEnabled: 'true',
      authorizationEnabled: 'true',
      initAuthenticationUser: '{"username":"root","password":"root-secret"}',
    }
    cluster = await startCluster({ nodes: 1, properties })
    web = await consoleOf(cluster.namesrv, {
      login: true,
      // These must never serve a request of a user.
      client: { namesrv: cluster.namesrv, accessKey: 'root', secretKey: 'root-secret' },
      chaos,
      log: { ...silentLog, info: (fields) => void logged.push(fields) },
    })
    root = new Api(web, basic('root', 'root-secret'))
    for (const topic of ['mine', 'theirs']) {
      await root.call('createTopic', { topic })
      await root.call('sendMessage', { topic, body: 'x', delayMs: 3_600_000 })
    }
  })

  afterAll(async () => {
    await web.close()
    await cluster.close()
  })

  test('requires a login on every route but those of the session', async () => {
    for (const { method, path } of Object.values<Route>(routes).filter((route) => route.path !== '/session')) {
      const { status } = await raw(web.url, { method, path: API_BASE + path.replaceAll(':', ''), headers: json })
      expect(status, path).toBe(401)
    }
    expect(await new Api(web).call('getSession', {})).toMatchObject({ loginRequired: true, user: null, namesrv: [] })
    expect(await new Api(web, basic('root', 'wrong')).status('getCluster', {})).toBe(401)
  })

  test('on loopback, lends its credentials only to requests with the token of its URL', async () => {
    const client = { namesrv: cluster.namesrv, accessKey: 'root', secretKey: 'root-secret' }
    const own = await another({ client, chaos })
    const other = await another({ client })
    expect(own.link).toBe(`${own.url}/#token=${own.token}`)
    for (const authorization of [undefined, `Bearer ${other.token}`, 'Bearer undefined']) {
      const headers = { ...json, ...(authorization && { authorization }) }
      for (const { method, path } of Object.values<Route>(routes).filter((route) => route.path !== '/session')) {
        const { status } = await raw(own.url, { method, path: API_BASE + path.replaceAll(':', ''), headers })
        expect(status, path).toBe(401)
      }
    }
    expect(await new Api(own).call('getSession', {})).toMatchObject({ loginRequired: true, acceptsToken: true })

    const owner = new Api(own, { authorization: `Bearer ${own.token}` })
    expect(await owner.call('getSession', {})).toMatchObject({ loginRequired: false })
    await owner.call('createUser', { username: 'neighbor', password: 'user:secret' })
    expect(await new Api(own, basic('neighbor', 'user:secret')).status('getTopic', { topic: 'mine' })).toBe(403)
    await owner.call('deleteUser', { username: 'neighbor' })
  })

  test('has a token for a client certificate too, and none without credentials or with login', async () => {
    const tls = { cert: pem('client.pem'), key: pem('client.key') }
    expect((await another({ client: { namesrv: cluster.namesrv, tls } })).token).toBeDefined()
    expect((await another({})).token).toBeUndefined()
    expect(web.link).toBe(web.url)
  })

  test('lists the numbers of only the topics and groups that the user may view', async () => {
    for (const [group, topic] of [
      ['list-open', 'mine'],
      ['list-other-topic', 'theirs'],
      ['list-private', 'mine'],
    ] as const) {
      await root.call('createGroup', { group })
      await root.call('resetOffsets', { group, topic, to: 'first' })
    }
    const viewer = await user('viewer', {
      'Cluster:DefaultCluster': ['Get'],
      'Topic:mine': ['Get'],
      'Group:list-o*': ['Get'],
    })
    const hidden = { topics: [], lag: null, clients: null }
    await expect
      .poll(async () => (await viewer.call('listGroups', { search: 'list-' })).items, { timeout: 60_000 })
      .toMatchObject([{ topics: ['mine'], lag: 0, deadLetters: null }, hidden, hidden])
    await expect
      .poll(async () => (await viewer.call('listTopics', { search: 'i' })).items, { timeout: 60_000 })
      .toMatchObject([
        { topic: 'mine', queues: 4, bytes: 0 },
        { topic: 'theirs', queues: null, bytes: null },
      ])
  })

  test("enforces the user's permissions, also on data that the console has cached", async () => {
    const app = await user('app', { 'Topic:mine': ['Pub', 'Get'] })
    await app.call('sendMessage', { topic: 'mine', body: 'x' })
    expect((await app.call('listTopics', { search: 'mine' })).total).toBe(1)
    await app.call('getTopicSeries', { topic: 'mine' })
    await root.call('createGroup', { group: 'theirs' })
    await root.call('getTopicSeries', { topic: 'theirs' })
    await root.call('getGroupSeries', { group: 'theirs' })
    const statuses = await Promise.all([
      ...(
        ['getCluster', 'getSeries', 'listEvents', 'listAudit', 'getChaos', 'listFaults', 'waitUntilServing'] as const
      ).map((name) => app.status(name, {})),
      ...(['listTopics', 'listGroups', 'listUsers', 'listScheduled'] as const).map((name) => app.status(name, {})),
      ...(['getTopic', 'tailMessages', 'listScheduled', 'deleteTopic'] as const).map((name) =>
        app.status(name, { topic: 'theirs' }),
      ),
      app.status('getTopicSeries', { topic: 'theirs' }),
      app.status('getGroupSeries', { group: 'theirs' }),
      app.status('scanMessages', { topic: 'mine', filter: 'TRUE' }),
      app.status('listMqttSessions', {}),
      app.status('endMqttSession', { broker: 'broker-a', key: 'x' }),
      app.status('startDrain', { broker: 'broker-a', confirm: true }),
      ...(['getDrain', 'getRetention'] as const).map((name) => app.status(name, { broker: 'broker-a' })),
      app.status('listTopics', { search: 'theirs' }),
      app.status('sendMessage', { topic: 'theirs', body: 'x' }),
    ])
    expect(statuses).toEqual(statuses.map(() => 403))
    expect(logged).toContainEqual(
      expect.objectContaining({ user: 'app', action: 'deleteTopic', error: expect.any(String) }),
    )
    await until('the denial is in the audit log', async () => {
      const { items } = await root.call('listAudit', { user: 'app', outcome: 'denied', search: 'theirs' })
      return items.length > 0
    })
    expect(JSON.stringify([logged, await root.call('listUsers', {})])).not.toContain('secret')
  })

  test('lets a viewer of the cluster neither read foreign messages nor inject faults', async () => {
    const viewer = await user('onlooker', { 'Cluster:DefaultCluster': ['Get'], 'Topic:mine': ['Get'] })
    await viewer.call('getCluster', {})
    expect((await viewer.call('listScheduled', {})).items).toMatchObject([{ message: { topic: 'mine' } }])
    expect(await viewer.status('injectFault', { fault: 'kill-leader' })).toBe(403)
    expect(injected).toEqual([])
    await root.call('injectFault', { fault: 'kill-leader' })
    expect(injected).toHaveLength(1)
    await root.call('deleteAclRule', { username: 'onlooker', resource: 'Cluster:DefaultCluster' })
    await until('the permission ends', async () => (await viewer.status('getCluster', {})) === 403)
  })

  test('finds a delayed message only for a user who may view it before it is due', async () => {
    const { messageId: id } = await root.call('sendMessage', { topic: 'mine', body: 'x', delayMs: 3_600_000 })
    const inspector = await user('inspector', { 'Topic:mine': ['Get'] })
    const subscriber = await user('subscriber', { 'Topic:mine': ['Sub'] })
    expect((await inspector.call('searchMessages', { topic: 'mine', id })).items).toHaveLength(1)
    expect((await subscriber.call('searchMessages', { topic: 'mine', id })).items).toEqual([])
    expect(await inspector.status('searchMessages', { topic: 'theirs', id })).toBe(403)
  })

  test('ends a session at logout, and when its user is disabled', async () => {
    let skewMs = 0
    // Without `login`, it is required because the brokers reject anonymous requests.
    const local = await another({ clock: { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + skewMs } })
    await user('leaver', {})
    const login = async (): Promise<Api> => {
      const response = await new Api(local).fetch('login', { username: 'leaver', password: 'user:secret' })
      const cookie = response.headers.get('set-cookie') ?? ''
      expect(cookie).toMatch(/HttpOnly; SameSite=Strict/)
      return new Api(local, { cookie: cookie.replace(/;.*/, '') })
    }
    const first = await login()
    const second = await login()
    await first.call('logout', {})
    expect(await first.status('listTopics', {})).toBe(401)
    expect((await second.call('getSession', {})).user).toBe('leaver')
    await root.call('updateUser', { username: 'leaver', enabled: false })
    await until('the session ends', async () => {
      skewMs ||= 11_000
      return (await second.call('getSession', {})).user === null
    })
    expect((await new Api(local, basic('root', 'root-secret')).call('getCluster', {})).brokers).toHaveLength(1)
  })

  test('throttles password guessing', async () => {
    const frozen = await another({ login: true, clock: { ...systemClock, monotonicMs: () => 0 } })
    const guess = (): Promise<number> => new Api(frozen).status('login', { username: 'nobody', password: 'guess' })
    for (let attempt = 0; attempt < 40; attempt++) expect(await guess()).toBe(401)
    expect(await guess()).toBe(429)
  })

  test('serves HTTPS', async () => {
    const { url } = await another({ login: true, tls: nodePaths })
    const options = { ca: pem('authority.pem'), auth: 'root:root-secret', agent: false }
    const status = await new Promise((resolve, reject) => {
      get(`${url}${API_BASE}/cluster`, options, (response) => resolve(response.resume().statusCode)).on('error', reject)
    })
    expect(status).toBe(200)
  })
})
