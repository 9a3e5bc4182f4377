/** Starts a broker node, alone or with RocketMQ's proxy inside it (local mode). */
import { brokerFilePolicy, brokerKeys } from '../../broker/config/options.ts'
import { type BrokerSources, loadBrokerConfiguration } from '../../host/broker-configuration.ts'
import type { BrokerProcessOptions } from '../../host/broker-process.ts'
import { environmentKeys } from '../../host/environment-settings.ts'
import { javaTlsArguments } from '../../host/java-properties.ts'
import { applyMemorySettings } from '../../host/node-environment.ts'
import { proxyHomeFile, valueOf, withDefaults, withLocalProxy } from '../../host/proxy-configuration.ts'
import { systemClock } from '../../lib/clock.ts'
import { reviewArguments } from '../../lib/file-policy.ts'
import { override, type Properties } from '../../lib/properties.ts'
import { proxyOptionTable, readProxyOptions } from '../../server/proxy-options.ts'
import { acceptsConnections } from './accepts-connections.ts'
import { describeOptions } from './option-report.ts'

export interface BrokerRun
  extends Pick<BrokerSources, 'configFile' | 'namesrvAddr'>,
    Pick<BrokerProcessOptions, 'verbose' | 'version'> {
  /** Trailing arguments, which RocketMQ ignores. */
  readonly args: readonly string[]
  readonly printConfig: boolean
  /** The proxy's settings in local mode. */
  readonly proxy: Properties | undefined
}

export async function runBroker({ args, printConfig, proxy, namesrvAddr, ...run }: BrokerRun): Promise<void> {
  if (!printConfig) applyMemorySettings()
  const chosen = run.configFile ?? (proxy && (valueOf(proxy, 'brokerConfigPath') || undefined))
  const configFile = chosen ?? (proxy && proxyHomeFile('broker.conf'))
  const warnings: string[] = []
  const sources = {
    configFile,
    isDefaultFile: chosen === undefined,
    namesrvAddr,
    ...(proxy && { amend: (own: Properties) => addProxy(own, proxy, warnings) }),
  }
  const { properties, ...configuration } = await loadBrokerConfiguration(sources)
  const { effective } = configuration
  warnings.push(
    ...configuration.warnings,
    ...reviewArguments(brokerFilePolicy, [...args, ...javaTlsArguments()], new Map(effective)),
  )
  if (printConfig) {
    for (const warning of warnings) process.stderr.write(`warning: ${warning}\n`)
    process.stdout.write(describeOptions({ effective, keys: brokerKeys, configured: properties }))
    return
  }
  const { runBrokerProcess } = await import('../../host/broker-process.ts')
  await runBrokerProcess(
    { ...configuration, warnings },
    { ...run, configFile, environmentKeys: environmentKeys(properties) },
  )
}

/** Appends what it has to report to `warnings`. */
async function addProxy(broker: Properties, proxy: Properties, warnings: string[]): Promise<Properties> {
  // If the proxy has TLS settings, the broker's may complete them. Otherwise only the broker's rules apply to those.
  const hasTls = proxy.entries.some(({ key }) => key.startsWith('tls'))
  const tls = broker.entries.flatMap(({ key, value }) =>
    hasTls && key.startsWith('tls.') && key in proxyOptionTable ? [[key, value] as const] : [],
  )
  const checked = readProxyOptions(withDefaults(override(proxy, 'proxyMode', 'LOCAL'), tls))
  const { properties, warnings: unused } = withLocalProxy(broker, proxy)
  warnings.push(...checked.warnings, ...unused)
  if (valueOf(properties, 'remotingListenPort') !== '') return properties
  // Web servers use the default port too, and most clients of a local proxy need only gRPC.
  const port = proxyOptionTable.remotingListenPort.default
  const hosts = ['127.0.0.1', valueOf(properties, 'bindAddress')].filter((host) => host !== '')
  const isUsed = await Promise.all(hosts.map((host) => acceptsConnections({ host, port }, systemClock)))
  if (!isUsed.includes(true)) return override(properties, 'remotingListenPort', String(port))
  warnings.push(`port ${port} is in use, so the proxy serves only gRPC clients: set remotingListenPort`)
  return properties
}
