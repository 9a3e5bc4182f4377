/** The options that every client has: meaning, default. One table has the limits of all of them. */
import { systemClock, type Clock } from '../../lib/clock.ts'
import { knownKeys, shapeFault, type KnownKeys } from '../../lib/known-keys.ts'
import { logLevels, type Log } from '../../lib/log.ts'
import { systemRandom, type Random } from '../../lib/prng.ts'
import { nodeSockets, type Sockets } from '../../net/sockets.ts'
import { credentialsOf } from './credentials.ts'
import { clientErrors } from './errors.ts'
import { machineIdentity, type Identity } from './identity.ts'
import { Namespace } from './namespace.ts'
import { socketsByTls, type ClientTls } from './client-tls.ts'
import { checkTelemetry, type OpenTelemetry } from './telemetry.ts'
import { warningLog } from './warning-log.ts'
import type { Credentials } from '../../net/signing-key.ts'

export interface ClientOptions {
  /** Name servers: `'a:9876;b:9876'`, or a list. */
  readonly namesrv: string | readonly string[]
  /** Added to the client id, for people who look at connections. */
  readonly instanceName?: string | undefined
  /** The user of brokers that control access, and its password: every request is signed with them. */
  readonly accessKey?: string | undefined
  readonly secretKey?: string | undefined
  /** Goes with them, for whoever asks for one; brokers do not. */
  readonly securityToken?: string | undefined
  /**
   * In place of the three, for keys that change while the program runs: asked for them again after a second at the earliest. While it
   * throws, the former ones are used, and a warning says so.
   */
  readonly credentials?: (() => Credentials) | undefined
  /** Longest wait for a connection. Default 3,000. */
  readonly connectTimeoutMs?: number | undefined
  /** Longest wait for the answer to one request other than send and pull. Default 3,000. */
  readonly requestTimeoutMs?: number | undefined
  /** How often brokers are told that this client lives. Default 30,000; a broker forgets a client after 120,000. */
  readonly heartbeatIntervalMs?: number | undefined
  /** How often routes are asked for without a reason. Default 30,000. */
  readonly routeRefreshMs?: number | undefined
  /** Topics one client may use. Default 4,096. */
  readonly maxTopics?: number | undefined
  /**
   * `console`, a logger of pino, or whatever takes what it is about and then the text. Default: what it warns of are Node's warnings
   * (`process.on('warning', …)`), of the type RaftmqWarning.
   */
  readonly log?: Log | undefined
  readonly clock?: Clock | undefined
  readonly random?: Random | undefined
  /**
   * By TLS; `{}`: servers are verified by the authorities that Node.js knows. Default: in the clear. A function is asked for each
   * connection that is made, for certificates that are renewed while the program runs.
   */
  readonly tls?: ClientTls | (() => ClientTls) | undefined
  /** Connections of a network that is not the machine's, for tests and simulations. */
  readonly sockets?: Sockets | undefined
  /** Address and process that ids are made of, likewise. */
  readonly identity?: Identity | undefined
  /**
   * `@opentelemetry/api`: the trace context travels with the messages, and sends and handlers are spans. Default: the
   * installed one, if there is one. False: none.
   */
  readonly openTelemetry?: OpenTelemetry | false | undefined
}

/** Options of the clients that send and consume. */
export interface NamespacedOptions extends ClientOptions {
  /**
   * Keeps topics and groups apart from those of the same names outside, as the Java client's `setNamespace` does: to brokers
   * the topic `Orders` is `shop%Orders`. Names are given, and come back, without it.
   */
  readonly namespace?: string | undefined
}

/** A part of the table of every client. */
const clientKeys = {
  namesrv: true,
  instanceName: true,
  accessKey: true,
  secretKey: true,
  securityToken: true,
  credentials: true,
  connectTimeoutMs: true,
  requestTimeoutMs: true,
  heartbeatIntervalMs: true,
  routeRefreshMs: true,
  maxTopics: true,
  log: true,
  clock: true,
  random: true,
  tls: true,
  sockets: true,
  identity: true,
  openTelemetry: true,
} as const satisfies Record<keyof ClientOptions, true>

export const namespacedKeys = { ...clientKeys, namespace: true } as const satisfies Record<
  keyof NamespacedOptions,
  true
>

const adminKeys = knownKeys<ClientOptions>(clientKeys)

/** All of `Options`, and none undefined: what they are once defaults stand in for what was not said. */
export type Given<Options> = Required<Defined<Options>>

type Unsaid = 'instanceName' | 'openTelemetry' | 'credentials' | keyof Credentials

export type ResolvedClientOptions = Given<Omit<ClientOptions, 'namesrv' | 'tls' | Unsaid>> &
  Pick<ClientOptions, Unsaid> & {
    readonly namesrv: readonly string[]
    readonly namespace: Namespace
  }

const clientDefaults = {
  connectTimeoutMs: 3_000,
  requestTimeoutMs: 3_000,
  heartbeatIntervalMs: 30_000,
  routeRefreshMs: 30_000,
  maxTopics: 4_096,
} as const

/** Lowest and highest value of every number; `real` may be infinite or fractional. */
const ranges: Readonly<Record<string, { readonly low: number; readonly high: number; readonly real?: boolean }>> = {
  connectTimeoutMs: { low: 1, high: 600_000 },
  requestTimeoutMs: { low: 1, high: 600_000 },
  heartbeatIntervalMs: { low: 10, high: 100_000 },
  routeRefreshMs: { low: 10, high: 3_600_000 },
  maxTopics: { low: 1, high: 1_000_000 },
  sendTimeoutMs: { low: 1, high: 3_600_000 },
  attemptTimeoutMs: { low: 1, high: 600_000 },
  retries: { low: 0, high: 1_000 },
  compressOverBytes: { low: 0, high: Number.POSITIVE_INFINITY, real: true },
  compressionLevel: { low: 0, high: 9 },
  maxBodyBytes: { low: 1, high: 16 * 1024 * 1024 },
  maxInFlight: { low: 1, high: 10_000_000 },
  maxInFlightBytes: { low: 1, high: 2 ** 40 },
  autoCreateQueues: { low: 1, high: 1_024 },
  maxMessages: { low: 1, high: 4_096 },
  maxBytes: { low: 1, high: 4 * 1024 * 1024 },
  lingerMs: { low: 0, high: 60_000 },
  concurrency: { low: 1, high: 100_000 },
  pullBatch: { low: 1, high: 1_024 },
  maxMessagesPerQueue: { low: 1, high: 1_000_000 },
  maxBytesPerQueue: { low: 1, high: 2 ** 40 },
  maxSpanPerQueue: { low: 1, high: 1_000_000 },
  maxReconsumeTimes: { low: 0, high: 2_147_483_647 },
  retryPauseMs: { low: 10, high: 30_000 },
  handlerTimeoutMs: { low: 1, high: 86_400_000 },
  commitIntervalMs: { low: 1, high: 3_600_000 },
  rebalanceIntervalMs: { low: 10, high: 3_600_000 },
  suspendTimeoutMs: { low: 1, high: 300_000 },
  closeTimeoutMs: { low: 0, high: 3_600_000 },
  pollBatch: { low: 1, high: 65_536 },
  popBatch: { low: 1, high: 32 },
  invisibleMs: { low: 1_000, high: 86_400_000 },
  pollMs: { low: 0, high: 60_000 },
}

/** Options that are true or false: any text would be true. */
const flags: ReadonlySet<string> = new Set([
  'autoCommit',
  'autoCreateTopic',
  'checkCrc',
  'clientRebalance',
  'ordered',
  'retryUndecided',
  'trace',
])

/** The options of a client that has no others. Errors: `CLIENT_OPTION`. */
export function resolveAdminOptions(options: ClientOptions): ResolvedClientOptions {
  checkKeys(options, 'an admin client', adminKeys)
  return resolveClientOptions(options)
}

/** Errors: `CLIENT_OPTION`. */
export function resolveClientOptions(options: NamespacedOptions): ResolvedClientOptions {
  const { namesrv, namespace: name, tls, ...rest } = options
  const {
    log = warningLog,
    clock = systemClock,
    random = systemRandom,
    sockets = tls === undefined ? nodeSockets : socketsByTls(tls, { clock, log }),
    identity = machineIdentity(),
  } = rest
  const world = { log, clock, random, sockets, identity }
  const named = { namesrv: namesrvAddresses(namesrv), namespace: new Namespace(name) }
  const resolved = { ...clientDefaults, ...given(rest), ...world, ...named }
  checkRanges(resolved)
  checkLog(log)
  checkTelemetry(rest.openTelemetry)
  credentialsOf(resolved)
  return resolved
}

/** The addresses of `'a:9876;b:9876'`. */
function namesrvAddresses(namesrv: string | readonly string[]): readonly string[] {
  const parts = typeof namesrv === 'string' ? namesrv.split(';') : (namesrv ?? [])
  if (!Array.isArray(parts) || parts.some((part) => typeof part !== 'string')) {
    throw clientErrors.create('CLIENT_OPTION', 'namesrv: that is neither text nor a list of texts')
  }
  const addresses = parts.map((part) => part.trim()).filter((part) => part !== '')
  if (addresses.length === 0) throw clientErrors.create('CLIENT_OPTION', 'namesrv: no address given')
  for (const address of addresses) {
    const port = Number(/^(?:\[[^\]]+\]|[^:\s]+):(\d{1,5})$/.exec(address)?.[1])
    if (!(port >= 1 && port <= 65_535)) {
      const hint = address.includes(',') ? ': several are separated by ;' : ''
      throw clientErrors.create('CLIENT_OPTION', `namesrv: ${JSON.stringify(address)} is not host:port${hint}`)
    }
  }
  return [...new Set(addresses)]
}

/** Errors: `CLIENT_OPTION` for what is no object, or has a key that nobody reads. */
export function checkKeys(options: unknown, owner: string, known: KnownKeys): void {
  const fault = shapeFault(options, owner, known)
  if (fault !== undefined) throw clientErrors.create('CLIENT_OPTION', fault)
  for (const [name, value] of Object.entries(options ?? {})) {
    if (!flags.has(name) || value === undefined || typeof value === 'boolean') continue
    throw clientErrors.create('CLIENT_OPTION', `${name}: ${String(value)} is neither true nor false`)
  }
}

/** Errors: `CLIENT_OPTION`. */
export function checkFunction(name: string, value: unknown): void {
  if (typeof value !== 'function') throw clientErrors.create('CLIENT_OPTION', `${name}: that is no function`)
}

/** One that cannot be called would end the program with its first warning, maybe days later. */
function checkLog(log: Partial<Log> | null): void {
  for (const level of logLevels) checkFunction(`log.${level}`, log?.[level])
}

export function checkRanges(options: object): void {
  for (const [name, value] of Object.entries(options)) {
    const range = Object.hasOwn(ranges, name) ? ranges[name] : undefined
    if (range === undefined) continue
    const isFit =
      typeof value === 'number' &&
      value >= range.low &&
      value <= range.high &&
      (range.real === true || Number.isInteger(value))
    if (isFit) continue
    const kind = range.real === true ? 'a number' : 'an integer'
    throw clientErrors.create('CLIENT_OPTION', `${name}: ${String(value)} is not ${kind} in ${range.low}–${range.high}`)
  }
}

export function checkOneOf(name: string, value: string, allowed: readonly string[]): void {
  if (!allowed.includes(value)) {
    throw clientErrors.create('CLIENT_OPTION', `${name}: ${value} is not one of ${allowed.join(', ')}`)
  }
}

/** `options` without those that are `undefined`: an option given as undefined means its default. */
export function given<Options extends object>(options: Options): Defined<Options> {
  const rows = Object.entries(options).filter(([, value]) => value !== undefined)
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the filter above is what the type says
  return Object.fromEntries(rows) as Defined<Options>
}

type Defined<Options> = { [Name in keyof Options]: Exclude<Options[Name], undefined> }
