/** The console's HTTP application: guards, authentication, the routes of the API and the front end's files. */
import { existsSync } from 'node:fs'
import { serveStatic } from '@hono/node-server/serve-static'
import { Hono } from 'hono'
import { missingGroups } from '../../client/admin/base/change-groups.ts'
import type { Clock } from '../../lib/clock.ts'
import { errorCode, errorMessage, formatErrorForLog } from '../../lib/errors.ts'
import { FairShares } from '../../lib/fair-shares.ts'
import { isObject, isString } from '../../lib/guards.ts'
import type { ChaosController } from '../api/chaos.ts'
import { responseOf } from '../api/responses.ts'
import { API_BASE, hasBody, type Route, routes } from '../api/routes.ts'
import type { ApiError } from '../api/schemas.ts'
import type { ConsoleClient } from '../core/cluster-client.ts'
import type { ClusterMonitor } from '../core/cluster-monitor.ts'
import { consoleError, reasonOf, statusOf } from '../core/errors.ts'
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
import { addressOf, type Env, type Http, type SessionDeps, sessionsOf } from './sessions.ts'

export interface AppDeps extends SessionDeps {
  readonly monitor: ClusterMonitor
  readonly traffic: TrafficMonitor
  readonly chaos: ChaosController | undefined
  readonly allowedHosts: readonly string[]
  readonly assetsDirectory: string
  readonly clock: Clock
}

const BODY_BYTES_MAX = 64 * 1024
/** Holds the largest message, 4 MiB, in base64. */
const SEND_BODY_BYTES_MAX = 6 * 1024 * 1024
/** Limits on concurrent requests. A single user or address may use four fifths of each limit (`FairShares`). */
const REQUESTS_MAX = 640
const LARGE_REQUESTS_MAX = 20
const SCANS_MAX = 10

export function consoleApp(deps: AppDeps): Hono<Env> {
  const { monitor, clock, log } = deps
  const sessions = sessionsOf(deps)
  const limited = concurrencyLimit(REQUESTS_MAX)
  const limitedLarge = concurrencyLimit(LARGE_REQUESTS_MAX)
  const limitedScans = concurrencyLimit(SCANS_MAX)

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
    ...sessions.handlers,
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
    const client = route.kind === 'public' ? deps.client : await sessions.clientOf(c)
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
