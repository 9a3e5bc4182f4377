import { type Command, Option } from 'commander'
import { brokerFilePolicy, brokerKeys } from '../../broker/config/options.ts'
import { reviewArguments } from '../../lib/file-policy.ts'
import { javaTlsArguments } from '../support/arguments.ts'
import { type BrokerSources, loadBrokerConfiguration } from '../../host/broker-configuration.ts'
import type { BrokerProcessOptions } from '../../host/broker-process.ts'
import { environmentKeys } from '../../host/environment-settings.ts'
import { applyMemorySettings } from '../../host/node-environment.ts'
import { describeOptions } from '../support/option-report.ts'

interface BrokerFlags extends BrokerSources {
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
    .option('--enable-proxy', 'also serve RocketMQ 5 gRPC clients, on grpcServerPort (default 8081)')
    .option('-p, --printConfig', 'print the effective configuration and exit')
    // Hidden options for compatibility with mqbroker.
    .addOption(new Option('--printConfigItem').implies({ printConfig: true }).hideHelp())
    .addOption(new Option('-m, --printImportantConfig').implies({ printConfig: true }).hideHelp())
    .allowExcessArguments()
    .action(async (flags: BrokerFlags, { args }: Command) => {
      await run(flags, args, { verbose: program.opts()['verbose'] === true, version: program.version() })
    })
}

async function run(
  flags: BrokerFlags,
  args: readonly string[],
  processOptions: Pick<BrokerProcessOptions, 'verbose' | 'version'>,
): Promise<void> {
  if (flags.printConfig !== true) applyMemorySettings()
  const { properties, ...configuration } = await loadBrokerConfiguration(flags)
  const { effective } = configuration
  const warnings = [
    ...configuration.warnings,
    ...reviewArguments(brokerFilePolicy, [...args, ...javaTlsArguments(process.env)], new Map(effective)),
  ]
  if (flags.printConfig === true) {
    for (const warning of warnings) process.stderr.write(`warning: ${warning}\n`)
    process.stdout.write(describeOptions({ effective, keys: brokerKeys, configured: properties }))
    return
  }
  const { runBrokerProcess } = await import('../../host/broker-process.ts')
  await runBrokerProcess(
    { ...configuration, warnings },
    { ...processOptions, configFile: flags.configFile, environmentKeys: environmentKeys(properties) },
  )
}
