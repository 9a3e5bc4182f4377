import { type Command, InvalidArgumentError, Option } from 'commander'
import { brokerFilePolicy, brokerKeys } from '../../../broker/foundation/config/options.ts'
import { type BrokerSources, loadBrokerConfiguration } from '../../../process/broker-configuration.ts'
import type { BrokerProcessOptions } from '../../../process/broker-process.ts'
import { environmentKeys } from '../../../process/environment-settings.ts'
import { javaTlsArguments } from '../../../process/java-properties.ts'
import { allowYoungGenerationGrowth } from '../../../process/garbage-collection.ts'
import { applyMemorySettings } from '../../../process/node-environment.ts'
import { reviewArguments } from '../../../domain/file-policy.ts'
import { describeOptions } from '../../support/option-report.ts'
import { platformHas } from '../../../lib/platform.ts'

export interface BrokerRun extends Pick<BrokerProcessOptions, 'verbose' | 'version'> {
  /** Trailing arguments, which RocketMQ ignores. */
  readonly args: readonly string[]
  readonly printConfig: boolean
}

interface BrokerFlags {
  readonly configFile?: string
  readonly namesrvAddr?: string
  readonly enableProxy?: boolean
  readonly proxyConfigPath?: string
  readonly brokerConfigPath?: string
  readonly printConfig?: boolean
}

export function register(program: Command): void {
  program
    .command('broker')
    .description(
      'Start one broker node from a RocketMQ .properties file. With enableDLegerCommitLog=true the node is a member of a Raft group; ' +
        'otherwise it is a master or a slave, depending on brokerRole. Ctrl-C or SIGTERM shuts it down gracefully.',
    )
    .option('-c, --configFile <file>', 'configuration file (default: a single master with default settings)')
    .option('-n, --namesrvAddr <addresses>', 'name servers (host:port;host:port); overrides the configuration file')
    .option('--enable-proxy', "also run RocketMQ's proxy: gRPC clients on port 8081, remoting clients on port 8080")
    .addOption(
      new Option('--proxyConfigPath <file>', "the proxy's rmq-proxy.json; also -pc").implies({ enableProxy: true }),
    )
    .option('-p, --printConfig', 'print the effective configuration and exit')
    // Hidden options for compatibility with mqbroker.
    .addOption(new Option('--printConfigItem').implies({ printConfig: true }).hideHelp())
    .addOption(new Option('-m, --printImportantConfig').implies({ printConfig: true }).hideHelp())
    .addOption(new Option('--brokerConfigPath <file>').conflicts('configFile').hideHelp())
    .addOption(new Option('--proxyMode <mode>').argParser(localMode).implies({ enableProxy: true }).hideHelp())
    .allowExcessArguments()
    .action(async (flags: BrokerFlags, { args }: Command) => {
      const { namesrvAddr, proxyConfigPath, configFile = flags.brokerConfigPath } = flags
      const verbose = program.opts()['verbose'] === true
      const run = { args, printConfig: flags.printConfig === true, verbose, version: program.version() }
      if (flags.enableProxy !== true) return runBroker({ configFile, namesrvAddr }, run)
      // As in RocketMQ, this is the proxy in local mode. Other brokers do not load its code.
      const { runProxy } = await import('./proxy.ts')
      return runProxy({ namesrvAddr, proxyConfigPath, proxyMode: 'LOCAL', brokerConfigPath: configFile }, run)
    })
}

function localMode(mode: string): string {
  if (mode.toLowerCase() === 'local') return mode
  throw new InvalidArgumentError("A broker's proxy runs in local mode. For cluster mode, run raftmq proxy.")
}

export async function runBroker(
  sources: BrokerSources & { readonly warnings?: readonly string[] },
  { args, printConfig, ...processOptions }: BrokerRun,
): Promise<void> {
  if (!printConfig && platformHas.mallocSettings) applyMemorySettings()
  if (!printConfig) allowYoungGenerationGrowth(false)
  const { properties, ...configuration } = await loadBrokerConfiguration(sources)
  const { effective } = configuration
  const warnings = [
    ...(sources.warnings ?? []),
    ...configuration.warnings,
    ...reviewArguments(brokerFilePolicy, [...args, ...javaTlsArguments()], new Map(effective)),
  ]
  if (printConfig) {
    for (const warning of warnings) process.stderr.write(`warning: ${warning}\n`)
    process.stdout.write(describeOptions({ effective, keys: brokerKeys, configured: properties }))
    return
  }
  const { runBrokerProcess } = await import('../../../process/broker-process.ts')
  await runBrokerProcess(
    { ...configuration, warnings },
    { ...processOptions, configFile: sources.configFile, environmentKeys: environmentKeys(properties) },
  )
}
