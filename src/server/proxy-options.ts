/** Proxy options, with the keys of RocketMQ's `rmq-proxy.json` (ProxyConfig, AuthConfig) and the broker's for TLS. */
import { amqpOptions } from '../broker/foundation/config/options-amqp.ts'
import { discoveryOptions } from '../broker/foundation/config/options-discovery.ts'
import { grpcOptions, remotingProxyOptions } from '../broker/foundation/config/options-grpc.ts'
import { messageOptions } from '../broker/foundation/config/options-messages.ts'
import { mqttGatewayOptions } from '../broker/foundation/config/options-mqtt.ts'
import { metricsOptions } from '../net/metrics/options.ts'
import { addresses } from '../broker/foundation/config/options-values.ts'
import { GATEWAY_HOLD_MS } from '../domain/wait-limits.ts'
import { clusterSecretOptions } from '../domain/cluster-secret.ts'
import { type FilePolicy, isRequested, reviewFile } from '../domain/file-policy.ts'
import { isObject } from '../lib/guards.ts'
import { host } from '../lib/hosts.ts'
import {
  invalidOptions,
  must,
  option,
  optional,
  type OptionValues,
  readOptions,
  throwIfProblems,
} from '../lib/options.ts'
import { boolean, integer, oneOf, port, string } from '../lib/value-types.ts'
import type { Properties, PropertyEntry } from '../lib/properties.ts'
import { foldedName } from '../lib/typed-text.ts'
import { ServerKeys } from '../domain/server-keys.ts'
import { ProtectedMode, type ProtectedModeDeps } from '../net/protected-mode.ts'
import { clientPortOptions, requiresClientCertificates, tlsConfigFileRule, tlsRules } from '../net/tls/options.ts'

export const proxyOptionTable = {
  namesrvAddr: option(addresses, {
    default: [],
    defaultDoc: 'the `NAMESRV_ADDR` environment variable',
    doc: 'Name servers.',
  }),
  ...discoveryOptions,
  proxyMode: option(oneOf(['CLUSTER', 'LOCAL']), {
    default: 'CLUSTER',
    doc: 'LOCAL starts a broker node with the proxy inside it, like `raftmq broker --enable-proxy`.',
  }),
  brokerConfigPath: option(string, {
    default: '',
    defaultDoc: '`conf/broker.conf` under ROCKETMQ_HOME, if it exists',
    doc: "The broker's configuration file in local mode.",
  }),
  workers: optional(integer(1, 64), {
    defaultDoc: 'half of the cores, but at most 4, and at most one per 512 MiB of memory',
    doc: 'The threads that serve the client ports in cluster mode.',
  }),
  bindAddress: option(host, { default: '0.0.0.0', doc: 'The address to listen on.' }),
  ...grpcOptions,
  grpcServerPort: option(integer(0, 65_535), {
    default: 8_081,
    doc: 'The port for gRPC clients; 0 selects a free port.',
  }),
  maxMessageSize: {
    ...messageOptions.maxMessageSize,
    scope: 'process',
    doc: "Maximum body size of a gRPC, MQTT or AMQP message in bytes. The broker's limit also applies.",
  },
  remotingListenPort: option(integer(0, 65_535), {
    default: 8_080,
    doc: 'The port for remoting clients; 0 selects a free port.',
  }),
  ...remotingProxyOptions,
  ...mqttGatewayOptions,
  mqttNodeTimeoutMs: {
    ...mqttGatewayOptions.mqttNodeTimeoutMs,
    doc: "Set it to the brokers' value. A proxy that reaches no leader for twice as long disconnects its MQTT clients.",
  },
  ...amqpOptions,
  rocketMQClusterName: option(string, {
    default: '',
    defaultDoc: 'the only RaftMQ cluster of the name servers',
    doc: 'The cluster that MQTT and AMQP clients use. Other clients reach every cluster.',
  }),
  requestHoldMs: option(integer(100, 60_000), {
    default: GATEWAY_HOLD_MS,
    doc: "How long a request without a deadline waits for a leader. Keep it below the clients' timeout.",
  }),
  serverChannelMaxIdleTimeSeconds: option(integer(1, 86_400), {
    default: 120,
    doc: 'Idle time after which a remoting connection is closed.',
  }),
  maxConnectionBufferBytes: {
    ...messageOptions.maxConnectionBufferBytes,
    doc: 'Memory for partial frames and unsent responses of remoting connections.',
  },
  authenticationEnabled: option(boolean, {
    default: false,
    doc: 'Relays only to groups that authenticate clients, and admits every address. The groups verify credentials in either case.',
  }),
  authorizationEnabled: option(boolean, { default: false, doc: 'Relays only to groups that check permissions.' }),
  ...clusterSecretOptions,
  ...clientPortOptions,
  'tls.enable': option(boolean, {
    default: false,
    doc: 'Uses TLS for connections to name servers and brokers, and presents tls.server.certPath to them.',
  }),
  tlsTestModeEnable: option(boolean, {
    default: true,
    doc: 'Whether a generated certificate may be used if none is configured.',
  }),
  ...metricsOptions,
  metricsPromExporterPort: option(port, { default: 5_557, doc: 'Port of the metrics and health endpoints.' }),
  metricsPromExporterHost: { ...metricsOptions.metricsPromExporterHost, defaultDoc: 'bindAddress' },
} as const

export type ProxyOptions = OptionValues<typeof proxyOptionTable>

/** Only `authenticationEnabled` guarantees that every group behind the proxy authenticates. */
export function proxyProtection(
  options: ProxyOptions,
  { clock, log }: Pick<ProtectedModeDeps, 'clock' | 'log'>,
): ProtectedMode {
  const authenticates = options.authenticationEnabled || requiresClientCertificates(options)
  const remedy = 'set authenticationEnabled=true on the proxy and the brokers'
  return new ProtectedMode({ options, authenticates, remedy, clock, log })
}

/** Maps the keys of RocketMQ's proxy to the names that the same options have here. */
const ALIASES: ReadonlyMap<string, string> = new Map([
  ['enableTopicMessageTypeCheck', 'grpcMessageTypeCheck'],
  ['namesrvDomain', 'rmqAddressServerDomain'],
  ['namesrvDomainSubgroup', 'rmqAddressServerSubGroup'],
  ['tlsCertPath', 'tls.server.certPath'],
  ['tlsKeyPath', 'tls.server.keyPath'],
  ['tlsKeyPassword', 'tls.server.keyPassword'],
])

/** RocketMQ keys that have no observable effect in RaftMQ. */
const inapplicable: readonly (readonly [reason: string, keys: string])[] = [
  [
    'each thread serves its requests on one event loop, without thread pools or request queues',
    `
      heartbeatSyncerThreadPoolNums heartbeatSyncerThreadPoolQueueCapacity enablePrintJstack printJstackInMillis
      printThreadPoolStatusInMillis grpcBossLoopNum grpcWorkerLoopNum enableGrpcEpoll grpcThreadPoolNums
      grpcThreadPoolQueueCapacity rocketmqMQClientNum grpcProducerThreadPoolNums grpcProducerThreadQueueCapacity
      grpcConsumerThreadPoolNums grpcConsumerThreadQueueCapacity grpcRouteThreadPoolNums
      grpcRouteThreadQueueCapacity grpcClientManagerThreadPoolNums grpcClientManagerThreadQueueCapacity
      grpcTransactionThreadPoolNums grpcTransactionThreadQueueCapacity producerProcessorThreadPoolNums
      producerProcessorThreadPoolQueueCapacity consumerProcessorThreadPoolNums
      consumerProcessorThreadPoolQueueCapacity topicRouteServiceThreadPoolNums
      topicRouteServiceThreadPoolQueueCapacity metadataThreadPoolNums metadataThreadPoolQueueCapacity
      transactionHeartbeatThreadPoolNums transactionHeartbeatThreadPoolQueueCapacity renewThreadPoolNums
      renewMaxThreadPoolNums renewThreadPoolQueueCapacity remotingHeartbeatThreadPoolNums
      remotingTopicRouteThreadPoolNums remotingSendMessageThreadPoolNums remotingPullMessageThreadPoolNums
      remotingUpdateOffsetThreadPoolNums remotingDefaultThreadPoolNums remotingHeartbeatThreadPoolQueueCapacity
      remotingTopicRouteThreadPoolQueueCapacity remotingSendThreadPoolQueueCapacity
      remotingPullThreadPoolQueueCapacity remotingUpdateOffsetThreadPoolQueueCapacity
      remotingDefaultThreadPoolQueueCapacity remotingWaitTimeMillsInSendQueue remotingWaitTimeMillsInPullQueue
      remotingWaitTimeMillsInHeartbeatQueue remotingWaitTimeMillsInUpdateOffsetQueue
      remotingWaitTimeMillsInTopicRouteQueue remotingWaitTimeMillsInDefaultQueue returnHandleGroupThreadPoolNums
    `,
  ],
  [
    'routes are refreshed every second while in use, and users, topics and groups stay on the brokers',
    `
      topicRouteServiceCacheExpiredSeconds topicRouteServiceCacheRefreshSeconds topicRouteServiceCacheMaxNum
      topicConfigCacheExpiredSeconds topicConfigCacheRefreshSeconds topicConfigCacheMaxNum
      subscriptionGroupConfigCacheExpiredSeconds subscriptionGroupConfigCacheRefreshSeconds
      subscriptionGroupConfigCacheMaxNum userCacheExpiredSeconds userCacheRefreshSeconds userCacheMaxNum
      aclCacheExpiredSeconds aclCacheRefreshSeconds aclCacheMaxNum userCacheExpiredSecond userCacheRefreshSecond
      aclCacheExpiredSecond aclCacheRefreshSecond statefulAuthenticationCacheMaxNum
      statefulAuthenticationCacheExpiredSecond statefulAuthorizationCacheMaxNum
      statefulAuthorizationCacheExpiredSecond
    `,
  ],
  [
    'brokers know the clients of all proxies and send transaction checks through them',
    `
      heartbeatSyncerTopicClusterName heartbeatSyncerTopicName transactionHeartbeatPeriodSecond
      transactionHeartbeatBatchNum transactionDataExpireScanPeriodMillis transactionDataMaxWaitClearMillis
      transactionDataExpireMillis transactionDataMaxNum channelExpiredInSeconds contextExpiredInSeconds
    `,
  ],
  [
    'a proxy serves all groups of its name servers, and does not register itself',
    'proxyClusterName proxyName localServeAddr clusterName configName',
  ],
  ['the remoting port hands gRPC connections over without connecting again', 'localProxyConnectTimeoutMs'],
  [
    'a client may ping at any rate, also without a call',
    'grpcServerPermitKeepAliveTimeMillis grpcServerPermitKeepAliveWithoutCalls',
  ],
  ['certificate files are reloaded when they change', 'tlsCertWatchIntervalMs'],
]

/** Keys of unimplemented features, as `key=default`. */
const unsupported: readonly (readonly [reason: string, defaults: string])[] = [
  ['gRPC routes always keep the port that the client used; see grpcStableAddress', 'useEndpointPortFromRequest=true'],
  [
    'the brokers hold users and permissions, and a proxy identifies itself with the cluster secret or a node certificate',
    `
      enableACL=false enableAclRpcHookForClusterMode=false authConfigPath= authenticationProvider=
      authenticationMetadataProvider= authenticationStrategy= authenticationWhitelist= initAuthenticationUser=
      innerClientAuthenticationCredentials= authorizationProvider= authorizationMetadataProvider=
      authorizationStrategy= authorizationWhitelist= migrateAuthFromV1Enabled=false
    `,
  ],
  [
    'the proxy follows leaders instead of avoiding slow brokers',
    'sendLatencyEnable=false startDetectorEnable=false detectTimeout=200 detectInterval=2000',
  ],
  [
    'metrics are exported to Prometheus only',
    `
      metricCollectorMode=off metricCollectorAddress= metricsGrpcExporterTarget= metricsGrpcExporterHeader=
      metricGrpcExporterTimeOutInMills=3000 metricGrpcExporterIntervalInMills=60000
      metricLoggingExporterIntervalInMills=10000 metricsInDelta=false
    `,
  ],
  [
    'the brokers limit lite topics and their consumers',
    'maxLiteTopicSize=64 maxLiteRenewNumPerChannel=100 maxSyncLiteSubscriptionRate=5000',
  ],
  ['put the TLS keys in the proxy configuration file', 'tls.config.file='],
  ['shutdown waits for requestHoldMs', 'grpcShutdownTimeSeconds=30'],
  [
    'not configurable',
    `
      regionId= traceOn=false enableBatchAck=false channelExpiredTimeout=120000 enableMessageBodyEmptyCheck=true
      maxUserPropertySize=16384 userPropertyMaxNum=128 maxMessageGroupSize=64 maxInvisibleTimeMills=43200000
      maxTransactionRecoverySecond=3600 grpcClientProducerMaxAttempts=3 grpcClientProducerBackoffInitialMillis=10
      grpcClientProducerBackoffMaxMillis=1000 grpcClientProducerBackoffMultiplier=2
      grpcClientConsumerLongPollingBatchSize=32 grpcClientIdleTimeMills=120000
      grpcProxyRelayRequestTimeoutInSeconds=5 longPollingReserveTimeInMillis=100
      invisibleTimeMillisWhenClear=1000 enableProxyAutoRenew=true maxRenewRetryTimes=3
      lockTimeoutMsInHandleGroup=3000 renewAheadTimeMillis=10000 renewSchedulePeriodMillis=5000 useDelayLevel=false
      messageDelayLevel= grpcMaxConcurrentCallsPerConnection=2147483647
    `,
  ],
]

export const proxyKeys = new ServerKeys({ server: 'proxy', honoured: proxyOptionTable, inapplicable, unsupported })

export const proxyFilePolicy: FilePolicy = {
  keys: proxyKeys,
  lenient: new Set(),
  safety:
    /^(?:bindAddress|auth\w+Enabled|enableACL|clusterSecret\w*|proxyProtocolTrustedSources|trustedNetworks|tls\.enable|tls\.config\.file|tls\.server\..*)$/,
  unsupportedSettings: [
    tlsConfigFileRule,
    {
      keys: ['enableACL'],
      applies: (value, setting) => isRequested(value) && !isRequested(setting('authenticationEnabled')),
      reason: 'clients would not be checked. Set aclEnable on the brokers and authenticationEnabled on the proxy.',
    },
  ],
}

/** A JSON string, or else a comment or a trailing comma, which RocketMQ's parser (fastjson) skips. */
const COMMENTS = /("(?:[^"\\]|\\.)*")|\/\/[^\n]*|\/\*.*?\*\//gs
const TRAILING_COMMAS = /("(?:[^"\\]|\\.)*")|,(?=\s*[}\]])/gs

/** The keys that may be set: those of `proxyKeys` and RocketMQ's own names. */
export const proxyKeyNames: readonly string[] = [...proxyKeys.names, ...ALIASES.keys()]

/**
 * Replaces RocketMQ's key names with ours. Of several entries for one key, the last one remains. RocketMQ's parser
 * ignores case, and its documentation relies on that (`nameSrvAddr`).
 */
export function withProxyKeys({ source, entries }: Properties): Properties {
  const known = new Map(proxyKeyNames.map((name) => [foldedName(name), ALIASES.get(name) ?? name]))
  const renamed = entries.map((entry) => ({ ...entry, key: known.get(foldedName(entry.key)) ?? entry.key }))
  return { source, entries: [...new Map(renamed.map((entry) => [entry.key, entry])).values()] }
}

/** In RocketMQ, a maxMessageSize of 0 or less means no limit apart from the broker's. */
function withSizeLimit(entry: PropertyEntry): PropertyEntry {
  if (entry.key !== 'maxMessageSize' || !/^(?:0|-\d+)$/.test(entry.value)) return entry
  return { ...entry, value: String(proxyOptionTable.maxMessageSize.range?.max) }
}

/** Reads the text of a `rmq-proxy.json`. @throws `OPTIONS_INVALID` */
export function parseProxyConfig(text: string, source: string): Properties {
  let json: unknown
  try {
    json = JSON.parse(
      text
        .replace(/^\uFEFF/, '')
        .replaceAll(COMMENTS, '$1')
        .replaceAll(TRAILING_COMMAS, '$1'),
    )
  } catch {
    // The parser's message quotes the file, which may contain passwords.
  }
  if (!isObject(json)) {
    throw invalidOptions([`${source} must contain one JSON object, such as {"grpcServerPort": 8081}`])
  }
  const entries = Object.entries(json).map(([key, value]) => ({
    key,
    value: typeof value === 'string' ? value.trim() : value === null ? '' : JSON.stringify(value),
    source,
    line: 0,
  }))
  return { source, entries: entries.map(withSizeLimit) }
}

/** @throws `OPTIONS_INVALID`, with one line per invalid value. */
export function readProxyOptions(file: Properties): {
  readonly options: ProxyOptions
  readonly warnings: readonly string[]
} {
  const { properties, warnings } = reviewFile(proxyFilePolicy, withProxyKeys(file))
  const values = readOptions(proxyOptionTable, properties)
  // RocketMQ's proxy prefers an address server to namesrvAddr.
  const hasAddressServer = properties.entries.some(({ key, value }) => key === 'rmqAddressServerDomain' && value !== '')
  const options = hasAddressServer ? { ...values, namesrvAddr: [], fetchNamesrvAddrByAddressServer: true } : values
  const hasCertificate = options['tls.server.certPath'] !== '' && options['tls.server.mode'] !== 'disabled'
  const withCertificate = 'unless tls.server.certPath is set and tls.server.mode is not disabled'
  throwIfProblems(proxyOptionTable, properties, options, [
    ...tlsRules.map((rule) => rule(options)),
    must(
      options.namesrvAddr.length > 0 || options.fetchNamesrvAddrByAddressServer || options.proxyMode === 'LOCAL',
      'namesrvAddr',
      'set: pass -n host:port',
    ),
    must(options.tlsTestModeEnable || hasCertificate, 'tlsTestModeEnable', `true ${withCertificate}`),
    must(!options['tls.enable'] || hasCertificate, 'tls.enable', `false ${withCertificate}`),
    must(
      !options['tls.enable'] || options['tls.server.trustCertPath'] !== '',
      'tls.server.trustCertPath',
      'set with tls.enable=true, to verify name servers and brokers',
    ),
    must(
      (options.metricsPromExporterTls ?? 'disabled') === 'disabled' || hasCertificate,
      'metricsPromExporterTls',
      `disabled ${withCertificate}`,
    ),
  ])
  return { options, warnings: [...warnings, ...proxyKeys.warnings(properties)] }
}
