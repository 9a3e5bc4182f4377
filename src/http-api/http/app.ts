/** The console's HTTP application: guards, authentication, the routes of the API and the front end's files. */
import { existsSync } from 'node:fs'
import type { HttpBindings } from '@hono/node-server'
import { serveStatic } from '@hono/node-server/serve-static'
import { Hono, type Context as HonoContext } from 'hono'
import { deleteCookie, getCookie, setCookie } from 'hono/cookie'
import { missingGroups } from '../../client/admin/base/change-groups.ts'
import type { Clock } from '../../lib/clock.ts'
import { errorCode, errorMessage, formatErrorForLog } from '../../lib/errors.ts'
import { FairShares } from '../../lib/fair-shares.ts'
import { isObject, isString } from '../../lib/guards.ts'
import type { Log } from '../../lib/log.ts'
import { isSameSecret } from '../../lib/same-secret.ts'
import { plainHost } from '../../net/sockets.ts'
import type { ChaosController } from '../api/chaos.ts'
import { responseOf } from '../api/responses.ts'
import { API_BASE, hasBody, type Route, routes } from '../api/routes.ts'
import type { ApiError, Session } from '../api/schemas.ts'
import type { ConsoleClient } from '../core/cluster-client.ts'
import type { ClusterMonitor } from '../core/cluster-monitor.ts'
import { consoleError, reasonOf, statusOf } from '../core/errors.ts'
import type { Logins } from '../core/logins.ts'
import type { TrafficMonitor } from '../core/traffic-monitor.ts'
import { auditHandlers } from '../handlers/audit.ts'
import { chaosHandlers } from '../handlers/chaos.ts'
import { clusterHandlers } from '../handlers/cluster.ts'
import type { Context, Handlers } from '../handlers/context.ts'
import { drainHandlers } from '../handlers/drains.ts'
import { groupHandlers } from '../handlers/groups.ts'
import { messageHandlers } from '../handlers/messages.ts'
import { topicHandlers } from '../handlers/topics.ts'
import { mirrorHandlers } from '../handlers/mirrors.ts'
import { mqttHandlers } from '../handlers/mqtt.ts'
import { quotaHandlers } from '../handlers/quotas.ts'
import { scanMessages } from '../handlers/scan.ts'
import { userHandlers } from '../handlers/users.ts'
import { browserHeaders, hostGuard, originGuard, workerHeaders } from './guards.ts'
import { logChange } from './audit.ts'
import { parseInput, readBody } from './input.ts'
import { isOverdue, markAuthenticated } from './listener.ts'
import { openApiDocument } from './openapi.ts'

export interface AppDeps {
  /** The client for requests without a login. */
  readonly client: ConsoleClient
  readonly isLoginRequired: () => Promise<boolean>
  /** If set, only the requests that have it are served without a login. */
  readonly token: string | undefined
  readonly logins: Logins
  readonly monitor: ClusterMonitor
  readonly traffic: TrafficMonitor
  readonly chaos: ChaosController | undefined
  readonly allowedHosts: readonly string[]
  readonly assetsDirectory: string
  readonly version: string
  readonly clock: Clock
  readonly log: Log
}

type Env = { Bindings: HttpBindings }
type Http = HonoContext<Env>

const BODY_BYTES_MAX = 64 * 1024
/** Holds the largest message, 4 MiB, in base64. */
const SEND_BODY_BYTES_MAX = 6 * 1024 * 1024
/** Limits on concurrent requests. A single user or address may use four fifths of each limit (`FairShares`). */
const REQUESTS_MAX = 640
const LARGE_REQUESTS_MAX = 20
const SCANS_MAX = 10

const addressOf = (c: Http): string => plainHost(c.env.incoming.socket.remoteAddress)
/** Browsers share cookies between the ports of a host. */
const cookieOf = (c: Http): string => `raftmq_session_${c.env.incoming.socket.localPort}`

const BEARER = /^Bearer +(\S+)$/i

const hasToken = (c: Http, token: string): boolean =>
  isSameSecret(token, BEARER.exec(c.req.header('authorization') ?? '')?.[1] ?? '')

export function consoleApp(deps: AppDeps): Hono<Env> {
  const { logins, monitor, clock, log } = deps
  const limited = concurrencyLimit(REQUESTS_MAX)
  const limitedLarge = concurrencyLimit(LARGE_REQUESTS_MAX)
  const limitedScans = concurrencyLimit(SCANS_MAX)

  const needsLogin = async (c: Http): Promise<boolean> =>
    (deps.token !== undefined && !hasToken(c, deps.token)) || deps.isLoginRequired()

  const sessionOf = async (c: Http, user: string | undefined): Promise<Session> => ({
    version: deps.version,
    namesrv: user !== undefined || !(await needsLogin(c)) ? [...deps.client.connection.options.namesrv] : [],
    loginRequired: await needsLogin(c),
    acceptsToken: deps.token !== undefined && !hasToken(c, deps.token),
    user: user ?? null,
    chaos: deps.chaos !== undefined,
  })

  const handlers: Handlers<Context & { readonly http: Http }> = {
    ...auditHandlers,
    ...clusterHandlers,
    ...topicHandlers,
    ...groupHandlers,
    ...messageHandlers,
    ...userHandlers,
    ...quotaHandlers,
    ...mirrorHandlers,
    ...mqttHandlers,
    ...drainHandlers,
    scanMessages: (input, context) =>
      limitedScans(context.client.user ?? addressOf(context.http), () => scanMessages(input, context)),
    ...chaosHandlers(deps.chaos),
    getSession: async (_, { http }) => sessionOf(http, (await loginOf(http))?.user),
    async login({ username, password }, { http }) {
      const token = logins.openSession(await logins.authenticate(username, password, addressOf(http)))
      const secure =
        Reflect.get(http.env.incoming.socket, 'encrypted') === true || http.req.header('x-forwarded-proto') === 'https'
      setCookie(http, cookieOf(http), token, { httpOnly: true, sameSite: 'Strict', path: API_BASE, secure })
      log.info({ user: username, address: addressOf(http) }, 'user logged in')
      return sessionOf(http, username)
    },
    logout(_, { http }) {
      logins.closeSession(deleteCookie(http, cookieOf(http), { path: API_BASE }) ?? '')
    },
  }

  async function loginOf(c: Http): Promise<ConsoleClient | undefined> {
    if (!(await needsLogin(c))) return undefined
    const authorization = c.req.header('authorization')
    // A browser keeps sending the token of a console that has restarted.
    if (authorization === undefined || BEARER.test(authorization)) {
      return logins.session(getCookie(c, cookieOf(c)) ?? '')
    }
    const pair = Buffer.from(/^Basic +(\S+)$/i.exec(authorization)?.[1] ?? '', 'base64').toString()
    const [, username, password] = /^([^:]{1,255}):(.+)$/s.exec(pair) ?? []
    if (username === undefined || password === undefined) {
      throw consoleError('CONSOLE_UNAUTHENTICATED', 'the Authorization header must hold Basic credentials')
    }
    return logins.authenticate(username, password, addressOf(c))
  }

  async function clientOf(c: Http): Promise<ConsoleClient> {
    const client = (await needsLogin(c)) ? await loginOf(c) : deps.client
    if (client !== undefined) return client
    // No WWW-Authenticate challenge: a browser would remember the credentials and attach them to forged requests.
    const other = deps.token === undefined ? '' : ', or the token of the printed URL as "Authorization: Bearer TOKEN"'
    throw consoleError('CONSOLE_UNAUTHENTICATED', `log in, or send the Basic credentials of a broker user${other}`)
  }

  async function serve(c: Http, action: string, route: Route, handler: Function): Promise<Response> {
    const { incoming } = c.env
    const isChange = route.kind === 'audited' || route.kind === 'destructive'
    const requireTimely = (): void => {
      const expires = isChange || route === routes.sendMessage || route === routes.receiveMessages
      if (!expires || !isOverdue(incoming, clock)) return
      throw consoleError('CONSOLE_EXPIRED', 'the request has waited while the console was paused; repeat it')
    }
    requireTimely()
    const client = route.kind === 'public' ? deps.client : await clientOf(c)
    if (route.kind !== 'public') markAuthenticated(incoming, client.user)
    const owner = (route.kind === 'public' ? undefined : client.user) ?? addressOf(c)
    const isLarge = route === routes.sendMessage && !(Number(incoming.headers['content-length']) <= BODY_BYTES_MAX)
    const run = async (): Promise<Response> => {
      const body = hasBody(route) ? await readBody(incoming, isLarge ? SEND_BODY_BYTES_MAX : BODY_BYTES_MAX) : {}
      requireTimely()
      const input = parseInput(route, { path: c.req.param(), query: c.req.query(), body })
      const address = addressOf(c)
      const record = (error: string | null): void => {
        if (isChange) logChange(log, { user: client.user ?? null, address, action, input, error })
      }
      try {
        const pending = new Set<string>()
        const stale = new Set<string>()
        const isReport = route === routes.getTopic || route === routes.getGroup
        // A caller that has disconnected may have repeated its change elsewhere, and moved on.
        const isWanted = (): boolean => incoming.socket.readable
        const acting = isChange ? client.changing(isWanted, pending) : isReport ? client.allowingStale(stale) : client
        const context = { client: acting, monitor, traffic: deps.traffic, clock, signal: c.req.raw.signal, http: c }
        const [result = {}, missing] = await limited(owner, () =>
          Promise.all([Reflect.apply(handler, undefined, [input, context]), omittedGroups(route, input, client)]),
        )
        for (const broker of missing) stale.add(broker)
        record(null)
        const notes = {
          ...(stale.size > 0 && { stale: [...stale] }),
          ...(pending.size > 0 && { pending: [...pending] }),
        }
        return c.json(responseOf(route.output, { ...result, ...notes }))
      } catch (error) {
        record(errorMessage(error))
        throw error
      }
    }
    return isLarge ? limitedLarge(owner, run) : run()
  }

  const app = new Hono<Env>()
  app.onError((error, c) => {
    const status = statusOf(error)
    if (status === 500) log.error({ path: c.req.path, reason: formatErrorForLog(error) }, 'HTTP request failed')
    const failure = status === 500 ? consoleError('CONSOLE_INTERNAL', "internal error; see the console's log") : error
    if (status === 429 || status === 503) c.header('retry-after', '1')
    const body: ApiError = {
      error: { code: errorCode(failure) ?? '', reason: reasonOf(error), message: failure.message },
    }
    return c.json(body, status)
  })
  app.get('/healthz', (c) => c.text('ok\n'))
  app.use(workerHeaders, browserHeaders, hostGuard(deps.allowedHosts))
  app.use('/api/*', originGuard, (c, next) => {
    c.header('cache-control', 'no-store')
    return next()
  })
  let document: object | undefined
  app.get(`${API_BASE}/openapi.json`, (c) => c.json((document ??= openApiDocument(deps.version))))
  const handlerByName = new Map<string, Function>(Object.entries(handlers))
  for (const [name, route] of Object.entries<Route>(routes)) {
    const handler = handlerByName.get(name)
    if (handler !== undefined) app.on(route.method, API_BASE + route.path, (c) => serve(c, name, route, handler))
  }
  app.all('/api/*', notFound)
  serveFrontEnd(app, deps.assetsDirectory)
  app.all('*', notFound)
  return app
}

function notFound(c: Http): never {
  throw consoleError('CONSOLE_NOT_FOUND', `no endpoint ${c.req.method} ${c.req.path}; see ${API_BASE}/openapi.json`)
}

function serveFrontEnd(app: Hono<Env>, root: string): void {
  if (!existsSync(root)) {
    app.get('*', (c) => c.text(`The front end is not built; run "npm run build". The API is at ${API_BASE}.\n`, 404))
    return
  }
  app.get('*', async (c, next) => {
    await next()
    // The names of assets contain a hash of their content.
    const isImmutable = c.res.ok && c.req.path.startsWith('/assets/')
    c.header('cache-control', isImmutable ? 'public, max-age=31536000, immutable' : 'no-cache')
  })
  app.get('*', serveStatic({ root }))
  app.get('/assets/*', notFound)
  // All other paths belong to the front end's router.
  app.get('*', serveStatic({ root, path: 'index.html' }))
}

function concurrencyLimit(max: number): <T>(owner: string, work: () => Promise<T>) => Promise<T> {
  const running = new FairShares()
  return async (owner, work) => {
    if (!running.fits(owner, 1, max)) {
      throw consoleError('CONSOLE_BUSY', `${running.total} requests are in flight; retry later`)
    }
    running.add(owner, 1)
    try {
      return await work()
    } finally {
      running.add(owner, -1)
    }
  }
}

/** For a response with the field `stale`: the broker groups that are down, and may have had a part in it. */
async function omittedGroups(route: Route, input: object, { connection }: ConsoleClient): Promise<string[]> {
  const fields = 'shape' in route.output ? route.output.shape : undefined
  if (!isObject(fields) || !('stale' in fields) || 'unavailable' in fields) return []
  return missingGroups(connection, { topic: 'topic' in input && isString(input.topic) ? input.topic : undefined })
}
