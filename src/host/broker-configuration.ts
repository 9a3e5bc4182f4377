/** Loads a broker's configuration from its file, environment, command line, host and data directory. */
import { storedGroup } from '../server/stored-group.ts'
import { type BrokerConfiguration, brokerKeys, readBrokerOptions } from '../broker/config/options.ts'
import { brokerOptionTable } from '../broker/config/options-table.ts'
import { override, type Properties } from '../lib/properties.ts'
import { withEnvironment } from './environment-settings.ts'
import { thisMachine } from './machine.ts'
import { readPropertiesFile } from './properties-file.ts'
import { findSelfId } from './self-id.ts'

export interface BrokerSources {
  /** If undefined, all defaults apply. */
  readonly configFile?: string | undefined
  /** Overrides the configuration file. */
  readonly namesrvAddr?: string | undefined
  readonly enableProxy?: boolean | undefined
}

/** @throws `OPTIONS_INVALID`, or the file system error if the file cannot be read. */
export async function loadBrokerConfiguration(
  { configFile, namesrvAddr, enableProxy = false }: BrokerSources,
  machine = thisMachine(),
): Promise<BrokerConfiguration & { readonly properties: Properties }> {
  const file =
    configFile === undefined
      ? { source: 'defaults', entries: [] }
      : readPropertiesFile(configFile, (key) => brokerKeys.of(key).class !== 'unknown')
  const configured = await withSelfId(withEnvironment(file, 'BROKER', brokerKeys.names), machine.hostName)
  const located = namesrvAddr === undefined ? configured : override(configured, 'namesrvAddr', namesrvAddr)
  const properties = enableProxy ? override(located, 'enableProxy', 'true') : located
  const configuration = readBrokerOptions(properties, machine)
  const { options, explicit: explicitKeys } = configuration
  if (explicitKeys.has('brokerName') || explicitKeys.has('dLegerGroup')) return { ...configuration, properties }

  // brokerName defaults to the host name, which changes whenever a container is recreated. An unreadable directory is
  // reported when the node opens it.
  const stored = await storedGroup(options.storePathRootDir).catch(() => undefined)
  if (stored === undefined || stored === options.brokerName) return { ...configuration, properties }
  const warning =
    `brokerName is not set and the host is named ${machine.hostName}; using ${stored}, ` +
    `the name that ${options.storePathRootDir} was created with`
  const renamed = readBrokerOptions(properties, { ...machine, hostName: stored })
  return { ...renamed, warnings: [...renamed.warnings, warning], properties }
}

/** Adds `dLegerSelfId` if it is missing and this machine is found in `dLegerPeers`. */
async function withSelfId(properties: Properties, hostName: string): Promise<Properties> {
  const setting = (name: string): string => properties.entries.find(({ key }) => key === name)?.value ?? ''
  if (setting('dLegerSelfId') !== '' || setting('enableDLegerCommitLog').toLowerCase() !== 'true') return properties
  const id = await findSelfId(brokerOptionTable.dLegerPeers.parse(setting('dLegerPeers')) ?? [], hostName)
  return id === undefined ? properties : override(properties, 'dLegerSelfId', id)
}
