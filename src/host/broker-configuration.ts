/** Loads a broker's configuration from its file, command line, host and data directory. */
import { storedGroup } from '../server/stored-group.ts'
import { type BrokerConfiguration, brokerKeys, readBrokerOptions } from '../broker/config/options.ts'
import { override, type Properties } from '../lib/properties.ts'
import { thisMachine } from './machine.ts'
import { readPropertiesFile } from './properties-file.ts'

export interface BrokerSources {
  /** If undefined, all defaults apply. */
  readonly configFile?: string | undefined
  /** Overrides the configuration file. */
  readonly namesrvAddr?: string | undefined
}

/** @throws `OPTIONS_INVALID`, or the file system error if the file cannot be read. */
export async function loadBrokerConfiguration(
  { configFile, namesrvAddr }: BrokerSources,
  machine = thisMachine(),
): Promise<BrokerConfiguration & { readonly properties: Properties }> {
  const file =
    configFile === undefined
      ? { source: 'defaults', entries: [] }
      : readPropertiesFile(configFile, (key) => brokerKeys.of(key).class !== 'unknown')
  const properties = namesrvAddr === undefined ? file : override(file, 'namesrvAddr', namesrvAddr)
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
