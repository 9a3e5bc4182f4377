/** Finds out who makes a request, from the console's token, a session cookie or Basic credentials. */
import type { HttpBindings } from '@hono/node-server'
import type { Context as HonoContext } from 'hono'
import { deleteCookie, getCookie, setCookie } from 'hono/cookie'
import type { Log } from '../../lib/log.ts'
import { isSameSecret } from '../../lib/same-secret.ts'
import { plainHost } from '../../net/sockets.ts'
import { API_BASE } from '../api/routes.ts'
import type { Session } from '../api/schemas.ts'
import type { ConsoleClient } from '../core/cluster-client.ts'
import { consoleError } from '../core/errors.ts'
import type { Logins } from '../core/logins.ts'
import type { Handlers } from '../handlers/context.ts'

export interface SessionDeps {
  /** The client for requests without a login. */
  readonly client: ConsoleClient
  readonly isLoginRequired: () => Promise<boolean>
  /** If set, only the requests that have it are served without a login. */
  readonly token: string | undefined
  readonly logins: Logins
  readonly chaos: object | undefined
  readonly version: string
  readonly log: Log
}

export type Env = { Bindings: HttpBindings }
export type Http = HonoContext<Env>

export const addressOf = (c: Http): string => plainHost(c.env.incoming.socket.remoteAddress)
/** Browsers share cookies between the ports of a host. */
const cookieOf = (c: Http): string => `raftmq_session_${c.env.incoming.socket.localPort}`

const BEARER = /^Bearer +(\S+)$/i

const hasToken = (c: Http, token: string): boolean =>
  isSameSecret(token, BEARER.exec(c.req.header('authorization') ?? '')?.[1] ?? '')

export function sessionsOf(deps: SessionDeps) {
  const { logins, log } = deps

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

  const handlers = {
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
  } satisfies Partial<Handlers<{ readonly http: Http }>>
  return { clientOf, handlers }
}
