/** Verifies broker users against the cluster, and keeps their clients and browser sessions. */
import { createHmac, randomBytes } from 'node:crypto'
import { clientErrors } from '../../client/core/errors.ts'
import type { ClientOptions } from '../../client/core/options.ts'
import type { Clock, Timer } from '../../lib/clock.ts'
import { evictFairly } from '../../lib/evict-oldest.ts'
import type { Log } from '../../lib/log.ts'
import { AuthThrottle } from '../../net/auth-throttle.ts'
import { RequestCode, ResponseCode } from '../../remoting/codes.ts'
import { ConsoleClient, within } from './cluster-client.ts'
import { consoleError } from './errors.ts'

export interface LoginsDeps {
  /** Without credentials. */
  readonly client: ClientOptions
  readonly clock: Clock
  readonly log: Log
}

interface Login {
  readonly owner: string
  readonly client: ConsoleClient
  usedAtMs: number
  checkedAtMs: number
}

const LOGINS_MAX = 256
const SESSIONS_MAX = 4_096
const VERIFICATIONS_MAX = 16
const IDLE_MS = 30 * 60_000
const SESSION_MS = 12 * 3_600_000
/** Brokers reject changed credentials at once. This bounds how long the console takes to end the session too. */
const RECHECK_MS = 10_000
const PROBE_TIMEOUT_MS = 2_000
/** Requires authentication but no permission, works without a leader, and has no effect. */
const PROBE = { code: RequestCode.UNREGISTER_CLIENT, header: { clientID: 'raftmq-console-login' } }

export class Logins {
  readonly #deps: LoginsDeps
  readonly #throttle: AuthThrottle
  readonly #salt = randomBytes(32)
  /** By a digest of the credentials. */
  readonly #logins = new Map<string, Login>()
  readonly #sessions = new Map<
    string,
    { readonly owner: string; readonly client: ConsoleClient; readonly endsAtMs: number }
  >()
  readonly #keys = new WeakMap<ConsoleClient, string>()
  readonly #verifying = new Map<string, Promise<ConsoleClient>>()
  readonly #sweeper: Timer
  #isClosed = false

  constructor(deps: LoginsDeps) {
    this.#deps = deps
    this.#throttle = new AuthThrottle(deps)
    this.#sweeper = deps.clock.every(60_000, () => {
      for (const [key, { usedAtMs }] of this.#logins) if (deps.clock.monotonicMs() - usedAtMs > IDLE_MS) this.#drop(key)
    })
  }

  /**
   * Verifies that no reachable node accepts `username` with a wrong password, as it does without authentication or if
   * the console's address is allowlisted.
   * @throws `CONSOLE_INSECURE`, or a client error if the cluster is unreachable.
   */
  async checkEnforced(username: string): Promise<{ readonly rejecting: readonly string[] }> {
    const impostor = this.#clientOf(username, randomBytes(16).toString('hex'))
    const { accepting, rejecting } = await this.#probe(impostor).finally(() => void impostor.close())
    if (accepting.length === 0) return { rejecting }
    throw consoleError(
      'CONSOLE_INSECURE',
      `login cannot be enforced: ${accepting.join(', ')} accepted a wrong password. Set authenticationEnabled=true and ` +
        'authorizationEnabled=true on every broker (docs/operations/security.md), or keep the console on loopback',
    )
  }

  /** @throws `CONSOLE_UNAUTHENTICATED`, `CONSOLE_THROTTLED`, `CONSOLE_BUSY`, or like `checkEnforced`. */
  async authenticate(username: string, password: string, remoteHost: string): Promise<ConsoleClient> {
    const attempt = { request: 'login', connection: { remoteHost } }
    // Checked first, or the cache would answer guesses without a limit.
    if (this.#throttle.isThrottled(attempt, username)) {
      throw consoleError('CONSOLE_THROTTLED', 'too many failed logins from this address; retry later')
    }
    const key = createHmac('sha256', this.#salt)
      .update(JSON.stringify([username, password]))
      .digest('hex')
    const known = this.#use(key)
    if (known !== undefined) return known
    let verifying = this.#verifying.get(key)
    if (verifying === undefined) {
      // Takes a token before the outcome is known, so that concurrent guesses count too.
      this.#throttle.verify(attempt, username, () => false)
      if (this.#verifying.size >= VERIFICATIONS_MAX) throw consoleError('CONSOLE_BUSY', 'too many logins; retry later')
      verifying = this.#verify(key, username, password, remoteHost).finally(() => this.#verifying.delete(key))
      this.#verifying.set(key, verifying)
    }
    return verifying
  }

  /** Returns the session's token. */
  openSession(client: ConsoleClient): string {
    const token = randomBytes(32).toString('base64url')
    this.#sessions.set(token, {
      owner: client.user ?? '',
      client,
      endsAtMs: this.#deps.clock.monotonicMs() + SESSION_MS,
    })
    evictFairly(this.#sessions, SESSIONS_MAX)
    return token
  }

  session(token: string): ConsoleClient | undefined {
    const session = this.#sessions.get(token)
    if (session === undefined || session.client.isClosed || session.endsAtMs < this.#deps.clock.monotonicMs()) {
      return undefined
    }
    return this.#use(this.#keys.get(session.client) ?? '')
  }

  closeSession(token: string): void {
    this.#sessions.delete(token)
  }

  close(): void {
    this.#isClosed = true
    this.#sweeper.cancel()
    for (const key of this.#logins.keys()) this.#drop(key)
  }

  async #verify(key: string, username: string, password: string, remoteHost: string): Promise<ConsoleClient> {
    const client = this.#clientOf(username, password)
    try {
      const { accepting } = await this.#probe(client)
      const { rejecting } = accepting.length === 0 ? { rejecting: [] } : await this.checkEnforced(username)
      // Require a single node that both accepted this password and rejected a wrong one. Acceptance alone proves
      // nothing, because the node may not enforce authentication.
      if (!accepting.some((address) => rejecting.includes(address))) {
        this.#throttle.record('failed', { request: 'login', connection: { remoteHost } }, username, 'wrong credentials')
        throw consoleError('CONSOLE_UNAUTHENTICATED', 'wrong user name or password')
      }
      if (this.#isClosed) throw consoleError('CONSOLE_BUSY', 'the console is shutting down')
    } catch (error) {
      await client.close()
      throw error
    }
    const nowMs = this.#deps.clock.monotonicMs()
    this.#logins.set(key, { owner: username, client, usedAtMs: nowMs, checkedAtMs: nowMs })
    this.#keys.set(client, key)
    for (const login of evictFairly(this.#logins, LOGINS_MAX)) void login.client.close()
    return client
  }

  #use(key: string): ConsoleClient | undefined {
    const login = this.#logins.get(key)
    if (login === undefined) return undefined
    this.#logins.delete(key)
    this.#logins.set(key, login)
    login.usedAtMs = this.#deps.clock.monotonicMs()
    if (login.usedAtMs - login.checkedAtMs > RECHECK_MS) {
      login.checkedAtMs = login.usedAtMs
      // An unreachable cluster does not end sessions.
      this.#probe(login.client).then(
        ({ accepting }) => accepting.length === 0 && this.#drop(key),
        () => undefined,
      )
    }
    return login.client
  }

  #drop(key: string): void {
    void this.#logins.get(key)?.client.close()
    this.#logins.delete(key)
  }

  #clientOf(accessKey: string, secretKey: string): ConsoleClient {
    return new ConsoleClient({ ...this.#deps.client, accessKey, secretKey })
  }

  /** The addresses of the nodes that accept and that reject the client's credentials. Throws if there are none. */
  async #probe({ connection }: ConsoleClient): Promise<{ accepting: string[]; rejecting: string[] }> {
    const addresses = (await connection.brokers()).flatMap((group) => [...group.addresses.values()])
    const responses = await Promise.all(
      addresses.map((address) => within(this.#deps.clock, PROBE_TIMEOUT_MS, connection.invoke(address, PROBE))),
    )
    const withCode = (code: number): string[] => addresses.filter((_, at) => responses[at]?.code === code)
    const accepting = withCode(ResponseCode.SUCCESS)
    const rejecting = withCode(ResponseCode.NO_PERMISSION)
    if (accepting.length + rejecting.length > 0) return { accepting, rejecting }
    throw clientErrors.create('CLIENT_CONNECT', 'cannot verify the credentials: no broker responded')
  }
}
