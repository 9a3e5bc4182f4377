/** Name server options, with RocketMQ's keys, units and defaults (NamesrvConfig, NettyServerConfig). */
import { clusterSecretOptions } from '../domain/cluster-secret.ts'
import { type FilePolicy, isRequested, reviewFile } from '../domain/file-policy.ts'
import {
  formatOptions,
  invalidOptions,
  maskedOptions,
  option,
  type OptionValues,
  readOptions,
  throwIfProblems,
} from '../lib/options.ts'
import { boolean, integer, string } from '../lib/value-types.ts'
import { type Properties, propertiesOf } from '../lib/properties.ts'
import type { Surroundings } from '../domain/meant-settings.ts'
import { ServerKeys } from '../domain/server-keys.ts'
import { addressRangesOption } from '../net/address-ranges.ts'
import { metricsOptions } from '../net/metrics/options.ts'
import { userOption } from '../net/user-option.ts'
import type { NodeNames } from '../net/tls/checks.ts'
import { configuredNodeNames, tlsConfigFileRule, clientPortOptions, tlsRules } from '../net/tls/options.ts'
import { DEFAULT_NAMESRV_PORT } from '../domain/rocketmq-constants.ts'

export const namesrvOptionTable = {
  listenPort: option(integer(0, 65_535), {
    default: DEFAULT_NAMESRV_PORT,
    doc: 'The port for brokers and clients; 0 selects a free port.',
  }),
  bindAddress: option(string, {
    default: '',
    defaultDoc: '`0.0.0.0`; `::` on a machine that has no IPv4 address',
    doc: 'The address to listen on.',
  }),
  kvConfigPath: option(string, {
    default: '',
    defaultDoc: '`namesrv/kvConfig.json` in the home directory',
    doc: 'The file that stores the KV configuration.',
  }),
  configStorePath: option(string, {
    default: '',
    defaultDoc: 'the file given with -c, else `namesrv/namesrv.properties` in the home directory',
    doc: 'The file to which UPDATE_NAMESRV_CONFIG persists changes.',
  }),
  orderMessageEnable: option(boolean, {
    default: false,
    isLive: true,
    doc: 'Whether routes carry the order configuration of their topic (KV namespace ORDER_TOPIC_CONFIG).',
  }),
  returnOrderTopicConfigToBroker: option(boolean, {
    default: true,
    isLive: true,
    doc: 'Whether the REGISTER_BROKER response includes the order configuration of all topics.',
  }),
  scanNotActiveBrokerInterval: option(integer(10, 3_600_000), {
    default: 5000,
    unit: 'ms',
    doc: 'Milliseconds between scans for brokers whose heartbeat has timed out.',
  }),
  enableAllTopicList: option(boolean, {
    default: true,
    isLive: true,
    doc: 'Whether GET_ALL_TOPIC_LIST_FROM_NAMESERVER is served.',
  }),
  enableTopicList: option(boolean, {
    default: true,
    isLive: true,
    doc: 'Whether GET_TOPICS_BY_CLUSTER and the unit topic list requests are served.',
  }),
  needWaitForService: option(boolean, {
    default: false,
    isLive: true,
    doc: 'Whether route lookups are rejected for waitSecondsForService after start-up.',
  }),
  waitSecondsForService: option(integer(0, 86_400), { default: 45, isLive: true, doc: 'See needWaitForService.' }),
  deleteTopicWithBrokerRegistration: option(boolean, {
    default: false,
    isLive: true,
    doc: "Whether a registration deletes that broker's topics that it does not list. Do not use with brokers that register one topic at a time.",
  }),
  supportActingMaster: option(boolean, {
    default: false,
    isLive: true,
    doc: 'Whether routes present the lowest-id follower of a leaderless group as a read-only master (brokers with enableActingMaster).',
  }),
  configBlackList: option(string, {
    default: 'configBlackList;configStorePath;kvConfigPath',
    doc: 'Additional keys that UPDATE_NAMESRV_CONFIG must not change, separated by ";". Addresses, paths and security settings are always protected.',
  }),
  serverChannelMaxIdleTimeSeconds: option(integer(1, 86_400), {
    default: 120,
    doc: 'Connections that are idle for this long are closed.',
  }),
  maxRouteEntries: option(integer(1), {
    default: 500_000,
    doc: 'Maximum number of (topic, broker group) pairs in the route table, or for each group if its brokers prove their node identity. Registrations beyond it are rejected.',
  }),
  authenticationEnabled: option(boolean, {
    default: false,
    doc: 'Administrative requests need admin credentials even if no broker controls access (docs/operations/name-servers.md).',
  }),
  initAuthenticationUser: userOption({
    doc: 'An administrator that this name server verifies itself, in addition to those of the brokers.',
  }),
  brokerAllowlist: addressRangesOption(
    'Source addresses from which brokers may register without a node identity: stock brokers during a migration.',
  ),
  ...clusterSecretOptions,
  maxConnectionBufferBytes: option(integer(20_971_520), {
    default: 33_554_432,
    doc: 'Memory for partial frames and unsent responses of connections. Above it, the heaviest are closed.',
  }),
  ...clientPortOptions,
  ...metricsOptions,
  metricsPromExporterPort: { ...metricsOptions.metricsPromExporterPort, default: 5_558 },
  metricsPromExporterHost: { ...metricsOptions.metricsPromExporterHost, defaultDoc: 'bindAddress' },
} as const

export type NamesrvOptions = OptionValues<typeof namesrvOptionTable>

/** Mutual TLS: every broker connects by TLS, and its certificate can be verified. */
export function verifiesNodeCertificates(options: NamesrvOptions): boolean {
  return options['tls.server.mode'] === 'enforcing' && options['tls.server.trustCertPath'] !== ''
}

/**
 * The certificates that identify brokers. The CA may also issue client certificates, so without `tls.node.names` only
 * the cluster secret counts or, if there is none, the subject of the name server's own certificate.
 */
export function brokerCertificateNames(options: NamesrvOptions, hasClusterSecret: boolean): NodeNames {
  const names = configuredNodeNames(options)
  return names.length > 0 || hasClusterSecret ? { names } : { hosts: [] }
}

/** RocketMQ keys that have no observable effect in RaftMQ. */
const inapplicable: readonly (readonly [reason: string, keys: string])[] = [
  [
    'one event loop serves all requests, so there are no thread pools or request queues',
    `
      clientRequestThreadPoolNums defaultThreadPoolNums clientRequestThreadPoolQueueCapacity
      defaultThreadPoolQueueCapacity unRegisterBrokerQueueCapacity serverWorkerThreads serverCallbackExecutorThreads
      serverSelectorThreads serverNettyWorkerGroupEnable clientWorkerThreads clientCallbackExecutorThreads
      clientOnewaySemaphoreValue clientAsyncSemaphoreValue serverOnewaySemaphoreValue serverAsyncSemaphoreValue
      useEpollNativeSelector disableCallbackExecutor disableNettyWorkerGroup
    `,
  ],
  [
    'buffers are managed by the runtime and have separate limits',
    `
      serverSocketSndBufSize serverSocketRcvBufSize clientSocketSndBufSize clientSocketRcvBufSize
      writeBufferHighWaterMark writeBufferLowWaterMark serverSocketBacklog serverPooledByteBufAllocatorEnable
      clientPooledByteBufAllocatorEnable
    `,
  ],
  [
    'the name server opens no outbound connections',
    `
      connectTimeoutMillis channelNotActiveInterval clientChannelMaxIdleTimeSeconds clientCloseSocketIfTimeout
      isScanAvailableNameSrv enableReconnectForGoAway maxReconnectIntervalTimeSeconds enableTransparentRetry
      useTLS socksProxyConfig tls.enable tls.client.certPath tls.client.keyPath tls.client.keyPassword
      tls.client.authServer tls.client.trustCertPath
    `,
  ],
  [
    'only for the embedded controller (enableControllerInNamesrv)',
    `
      controllerType controllerDLegerGroup controllerDLegerPeers controllerDLegerSelfId controllerStorePath
      controllerThreadPoolNums controllerRequestThreadPoolQueueCapacity electMasterMaxRetryCount
      enableElectUncleanMaster mappedFileSize notifyBrokerRoleChanged processReadEvent scanInactiveMasterInterval
    `,
  ],
  ['there is no installation directory', 'rocketmqHome productEnvName'],
  ['shutdown is always graceful and short', 'enableShutdownGracefully shutdownWaitTimeSeconds'],
]

/** Keys of unimplemented features, as `key=default`. */
const unsupported: readonly (readonly [reason: string, defaults: string])[] = [
  ['broker groups elect leaders with Raft and need no controller', 'enableControllerInNamesrv=false'],
  ['brokers are not notified when the lowest broker id changes', 'notifyMinBrokerIdChanged=false'],
  ['there is no fallback to a production environment', 'clusterTest=false'],
  ['a certificate is generated only if tls.server.certPath is not set', 'tls.test.mode.enable=false'],
  ['put the TLS keys in the main configuration file', 'tls.config.file='],
]

export const namesrvKeys = new ServerKeys({
  server: 'name server',
  honoured: namesrvOptionTable,
  inapplicable,
  unsupported,
})

export const namesrvFilePolicy: FilePolicy = {
  keys: namesrvKeys,
  lenient: new Set(['scanNotActiveBrokerInterval', 'waitSecondsForService', 'serverChannelMaxIdleTimeSeconds']),
  safety:
    /^(?:bindAddress|configBlackList|clusterSecret\w*|proxyProtocolTrustedSources|trustedNetworks|tls\.config\.file|tls\.server\..*)$/,
  unsupportedSettings: [
    tlsConfigFileRule,
    {
      keys: ['tls.enable', 'useTLS'],
      applies: (value, setting) => isRequested(value) && setting('tls.server.mode') === '',
      reason: 'the name server would still accept plain text. Set tls.server.mode (docs/operations/tls.md).',
    },
  ],
}

export interface NamesrvConfiguration {
  readonly options: NamesrvOptions
  /** Warnings about ignored keys and repaired values. */
  readonly warnings: readonly string[]
}

/** Host information used to compute defaults. */
export interface NamesrvMachine extends Surroundings {
  readonly homeDirectory: string
  /** The host's first externally reachable address; IPv6 only if it has no IPv4 address. */
  readonly localAddress?: string
  /** The configuration file given, if any. */
  readonly configFile?: string | undefined
}

/** Computes the effective options. @throws `OPTIONS_INVALID`, with one line per invalid value. */
export function readNamesrvOptions(file: Properties, machine: NamesrvMachine): NamesrvConfiguration {
  const { properties, warnings } = reviewFile(namesrvFilePolicy, file, machine)
  const read = readOptions(namesrvOptionTable, properties)
  throwIfProblems(
    namesrvOptionTable,
    properties,
    read,
    tlsRules.map((rule) => rule(read)),
  )
  const directory = `${machine.homeDirectory}/namesrv`
  const anyAddress = machine.localAddress?.includes(':') === true ? '::' : '0.0.0.0'
  const options = {
    ...read,
    bindAddress: read.bindAddress === '' ? anyAddress : read.bindAddress,
    kvConfigPath: read.kvConfigPath === '' ? `${directory}/kvConfig.json` : read.kvConfigPath,
    // As in RocketMQ NamesrvStartup, changes are persisted to the -c file even if it sets configStorePath.
    configStorePath:
      machine.configFile ?? (read.configStorePath === '' ? `${directory}/namesrv.properties` : read.configStorePath),
  }
  return { options, warnings: [...warnings, ...namesrvKeys.warnings(properties)] }
}

/** The effective value of every option, in table order. */
export function formatNamesrvOptions(options: NamesrvOptions): readonly (readonly [key: string, value: string])[] {
  return formatOptions(namesrvOptionTable, options)
}

/** Like `formatNamesrvOptions`, with secrets masked. */
export function maskedNamesrvOptions(options: NamesrvOptions): readonly (readonly [key: string, value: string])[] {
  return maskedOptions(namesrvOptionTable, options)
}

/** Returns `options` with `changes` applied. @throws `OPTIONS_INVALID` for invalid values and unknown keys. */
export function changeNamesrvOptions(options: NamesrvOptions, changes: Properties): NamesrvOptions {
  const unknown = changes.entries.filter(({ key }) => !Object.hasOwn(namesrvOptionTable, key))
  if (unknown.length > 0) {
    throw invalidOptions(unknown.map(({ key }) => namesrvKeys.rejectionMessage(key)))
  }
  const { source } = changes
  const before = propertiesOf(Object.fromEntries(formatOptions(namesrvOptionTable, options)), source)
  return readOptions(namesrvOptionTable, { source, entries: [...before.entries, ...changes.entries] })
}
