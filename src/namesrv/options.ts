/**
 * The properties of a name server: RocketMQ's keys (NamesrvConfig, NettyServerConfig), in its units and with its
 * defaults.
 */
import { clusterSecretOptions } from '../lib/cluster-secret.ts'
import { type FilePolicy, isRequested, reviewFile } from '../lib/file-policy.ts'
import {
  boolean,
  formatOptions,
  integer,
  invalidOptions,
  option,
  type OptionValues,
  readOptions,
  refuseProblems,
  shownOptions,
  string,
} from '../lib/options.ts'
import { type Properties, propertiesOf } from '../lib/properties.ts'
import { ServerKeys } from '../lib/server-keys.ts'
import { isAddressRange } from '../remoting/address-ranges.ts'
import { userOption } from '../remoting/user-option.ts'
import { tlsConfigFileRefusal, tlsOptions, tlsRules } from '../remoting/tls/options.ts'

export const namesrvOptionTable = {
  listenPort: integer({ default: 9876, max: 65_535, doc: 'Where brokers and clients connect; 0: any free port.' }),
  bindAddress: string({
    default: '',
    defaultDoc: '`0.0.0.0`; `::` on a machine that has no IPv4 address',
    doc: 'The address to listen on.',
  }),
  kvConfigPath: string({
    default: '',
    defaultDoc: '`namesrv/kvConfig.json` in the home directory',
    doc: 'The file of the KV configuration (codes 100 to 102, 219).',
  }),
  configStorePath: string({
    default: '',
    defaultDoc: 'the file given with -c, else `namesrv/namesrv.properties` in the home directory',
    doc: 'The file that a changed configuration (code 318) is written to.',
  }),
  orderMessageEnable: boolean({
    default: false,
    isLive: true,
    doc: 'Whether routes carry the order configuration of their topic (KV namespace ORDER_TOPIC_CONFIG).',
  }),
  returnOrderTopicConfigToBroker: boolean({
    default: true,
    isLive: true,
    doc: 'Whether a broker that registers is told the order configurations of all topics.',
  }),
  scanNotActiveBrokerInterval: integer({
    default: 5000,
    min: 10,
    max: 3_600_000,
    doc: 'How often, in milliseconds, brokers are looked for that are silent for too long.',
  }),
  enableAllTopicList: boolean({ default: true, isLive: true, doc: 'Whether code 206 is answered.' }),
  enableTopicList: boolean({ default: true, isLive: true, doc: 'Whether codes 224 and 311 to 313 are answered.' }),
  needWaitForService: boolean({
    default: false,
    isLive: true,
    doc: 'Whether routes are refused after a start until waitSecondsForService are over.',
  }),
  waitSecondsForService: integer({ default: 45, max: 86_400, isLive: true, doc: 'See needWaitForService.' }),
  deleteTopicWithBrokerRegistration: boolean({
    default: false,
    isLive: true,
    doc: 'Whether a registration deletes the topics of that broker which it does not name. Not with brokers that register one topic at a time.',
  }),
  supportActingMaster: boolean({
    default: false,
    isLive: true,
    doc: 'Whether a group without a leader shows its lowest follower as one, to read from (brokers with enableActingMaster).',
  }),
  configBlackList: string({
    default: 'configBlackList;configStorePath;kvConfigPath',
    doc: 'Further keys that UPDATE_NAMESRV_CONFIG must not change, separated by ";". Addresses, paths and security settings never can be.',
  }),
  serverChannelMaxIdleTimeSeconds: integer({
    default: 120,
    min: 1,
    max: 86_400,
    doc: 'A connection without traffic for so long is closed.',
  }),
  maxRouteEntries: integer({
    default: 500_000,
    min: 1,
    doc: 'The most pairs of topic and broker group that the routes hold; registrations beyond it are rejected.',
  }),
  authenticationEnabled: boolean({
    default: false,
    doc: 'Administrative requests need admin credentials even if no broker controls access (docs/operations/name-servers.md).',
  }),
  initAuthenticationUser: userOption({
    doc: 'An administrator that this name server verifies itself, in addition to those of the brokers.',
  }),
  brokerAllowlist: option<readonly string[]>({
    default: [],
    defaultDoc: 'none',
    allowed: 'IP addresses or ranges such as 10.0.0.0/24, separated by "," or ";"',
    parse(text) {
      const ranges = text.split(/[,;\s]+/).filter((range) => range !== '')
      return ranges.every(isAddressRange) ? ranges : undefined
    },
    format: (ranges) => ranges.join(','),
    doc: 'Source addresses from which brokers may register without a node identity: stock brokers during a migration.',
  }),
  ...clusterSecretOptions,
  maxConnectionBufferBytes: integer({
    default: 33_554_432,
    min: 20_971_520,
    doc: 'Memory for incomplete frames and unsent responses over all connections. Above it the most demanding connections are closed.',
  }),
  ...tlsOptions,
} as const

export type NamesrvOptions = OptionValues<typeof namesrvOptionTable>

/** Mutual TLS: every broker connects by TLS, and its certificate can be verified. */
export function verifiesNodeCertificates(options: NamesrvOptions): boolean {
  return options['tls.server.mode'] === 'enforcing' && options['tls.server.trustCertPath'] !== ''
}

/** Keys of RocketMQ that change nothing that anybody could see here. */
const withoutMeaning: readonly (readonly [why: string, keys: string])[] = [
  [
    'one event loop serves all requests: there are no thread pools and no queues before them',
    `
      clientRequestThreadPoolNums defaultThreadPoolNums clientRequestThreadPoolQueueCapacity
      defaultThreadPoolQueueCapacity unRegisterBrokerQueueCapacity serverWorkerThreads serverCallbackExecutorThreads
      serverSelectorThreads serverNettyWorkerGroupEnable clientWorkerThreads clientCallbackExecutorThreads
      clientOnewaySemaphoreValue clientAsyncSemaphoreValue serverOnewaySemaphoreValue serverAsyncSemaphoreValue
      useEpollNativeSelector disableCallbackExecutor disableNettyWorkerGroup
    `,
  ],
  [
    'buffers are the runtime’s and are bounded by limits of their own',
    `
      serverSocketSndBufSize serverSocketRcvBufSize clientSocketSndBufSize clientSocketRcvBufSize
      writeBufferHighWaterMark writeBufferLowWaterMark serverSocketBacklog serverPooledByteBufAllocatorEnable
      clientPooledByteBufAllocatorEnable
    `,
  ],
  [
    'a name server here calls nobody',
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
  ['there is no installation folder', 'rocketmqHome productEnvName'],
  ['a stop is always graceful and short', 'enableShutdownGracefully shutdownWaitTimeSeconds'],
]

/** Keys that would change what a name server does, and do not: `key=the value that says nothing`. */
const unsupported: readonly (readonly [why: string, defaults: string])[] = [
  ['groups elect by Raft: no controller', 'enableControllerInNamesrv=false'],
  ['brokers are not told which of them has the lowest id', 'notifyMinBrokerIdChanged=false'],
  ['no product environment to fall back to', 'clusterTest=false'],
  ['no certificate is made up', 'tls.test.mode.enable=false'],
  ['the keys of that file stand in this one', 'tls.config.file='],
]

/** What a name server does with each key of a file. */
export const namesrvKeys = new ServerKeys({
  server: 'name server',
  honoured: namesrvOptionTable,
  withoutMeaning,
  unsupported,
})

export const namesrvFilePolicy: FilePolicy = {
  table: namesrvOptionTable,
  keys: namesrvKeys,
  lenient: new Set([
    'listenPort',
    'orderMessageEnable',
    'returnOrderTopicConfigToBroker',
    'scanNotActiveBrokerInterval',
    'enableAllTopicList',
    'enableTopicList',
    'needWaitForService',
    'waitSecondsForService',
    'deleteTopicWithBrokerRegistration',
    'supportActingMaster',
    'serverChannelMaxIdleTimeSeconds',
  ]),
  safety: /^(?:bindAddress|configBlackList|clusterSecret\w*|tls\.config\.file|tls\.server\..*)$/,
  refusals: [
    tlsConfigFileRefusal,
    {
      keys: ['tls.enable', 'useTLS'],
      applies: (value, setting) => isRequested(value) && setting('tls.server.mode') === '',
      why: 'the name server would accept only plain text. Set tls.server.mode (docs/operations/tls.md).',
    },
  ],
}

export interface NamesrvConfiguration {
  readonly options: NamesrvOptions
  /** One line for every key that changes nothing though it should. */
  readonly warnings: readonly string[]
}

/** What a name server needs to know of the machine to fill in defaults. */
export interface NamesrvMachine {
  readonly homeFolder: string
  /** The first address of this machine that others may reach: one of IPv6 only where it has no other. */
  readonly localAddress?: string
  /** The configuration file given, if any. */
  readonly configFile?: string | undefined
}

/** The effective options. @throws `OPTIONS_INVALID`, one line for every value that is impossible. */
export function readNamesrvOptions(file: Properties, machine: NamesrvMachine): NamesrvConfiguration {
  const { properties, warnings } = reviewFile(namesrvFilePolicy, file)
  const read = readOptions(namesrvOptionTable, properties)
  refuseProblems(
    namesrvOptionTable,
    properties,
    read,
    tlsRules.map((rule) => rule(read)),
  )
  const folder = `${machine.homeFolder}/namesrv`
  const anyAddress = machine.localAddress?.includes(':') === true ? '::' : '0.0.0.0'
  const options = {
    ...read,
    bindAddress: read.bindAddress === '' ? anyAddress : read.bindAddress,
    kvConfigPath: read.kvConfigPath === '' ? `${folder}/kvConfig.json` : read.kvConfigPath,
    // RocketMQ NamesrvStartup: the file given is where changes go, whatever stands in it.
    configStorePath:
      machine.configFile ?? (read.configStorePath === '' ? `${folder}/namesrv.properties` : read.configStorePath),
  }
  return { options, warnings: [...warnings, ...namesrvKeys.warnings(properties)] }
}

/** Every honoured option with its effective value, in the order of the table. */
export function formatNamesrvOptions(options: NamesrvOptions): readonly (readonly [key: string, value: string])[] {
  return formatOptions(namesrvOptionTable, options)
}

/** The same for others to see. */
export function shownNamesrvOptions(options: NamesrvOptions): readonly (readonly [key: string, value: string])[] {
  return shownOptions(namesrvOptionTable, options)
}

/**
 * `options` with `changes` over them. @throws `OPTIONS_INVALID` for impossible values and for keys that are none.
 */
export function changeNamesrvOptions(options: NamesrvOptions, changes: Properties): NamesrvOptions {
  const unknown = changes.entries.filter(({ key }) => !Object.hasOwn(namesrvOptionTable, key))
  if (unknown.length > 0) {
    throw invalidOptions(unknown.map(({ key }) => namesrvKeys.whyNot(key)))
  }
  const { source } = changes
  const before = propertiesOf(Object.fromEntries(formatOptions(namesrvOptionTable, options)), source)
  return readOptions(namesrvOptionTable, { source, entries: [...before.entries, ...changes.entries] })
}
