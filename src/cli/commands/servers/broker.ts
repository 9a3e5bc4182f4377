import { type Command, InvalidArgumentError, Option } from 'commander'
import { runBroker } from '../../support/run-broker.ts'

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
