import { type Command, Option } from 'commander'
import { announce, proxyBootLine, whenBooted } from '../../../process/boot-lines.ts'
import { defaultIoThreads } from '../../../process/io-thread-count.ts'
import { withAddressServer } from '../../../process/java-properties.ts'
import { thisMachine } from '../../../process/machine.ts'
import { pinoLog } from '../../../process/pino-log.ts'
import { loadProxyProperties, type Setting, valueOf, withDefaults } from '../../../process/proxy-configuration.ts'
import { stopSignal } from '../../../process/stop-signal.ts'
import { systemClock } from '../../../lib/clock.ts'
import { reviewArguments } from '../../../domain/file-policy.ts'
import { invalidOptions, maskedOptions } from '../../../lib/options.ts'
import type { Properties } from '../../../lib/properties.ts'
import { proxyFilePolicy, proxyKeys, proxyOptionTable, readProxyOptions } from '../../../server/proxy-options.ts'
import { settingsArgument } from '../../support/arguments.ts'
import { localModeSources } from '../../support/local-proxy.ts'
import { describeOptions } from '../../support/option-report.ts'
import type { BrokerRun } from '../../support/run-broker.ts'

interface ProxyFlags {
  readonly namesrvAddr?: string | undefined
  readonly proxyConfigPath?: string | undefined
  readonly proxyMode?: string
  readonly brokerConfigPath?: string | undefined
  readonly grpcPort?: string
  readonly remotingPort?: string
  readonly mqttPort?: string
  readonly amqpPort?: string
  readonly metricsPort?: string
  readonly bindAddress?: string
  readonly advertise?: string
  readonly workers?: string
  readonly set?: readonly Setting[]
  readonly printConfig?: boolean
}

const READY_POLL_MS = 20

export function register(program: Command): void {
  program
    .command('proxy')
    .description(
      'Start a stateless proxy for gRPC, remoting, MQTT and AMQP clients. It follows leaders and holds requests through an election. ' +
        'Ctrl-C or SIGTERM shuts it down gracefully.',
    )
    .option('-n, --namesrvAddr <addresses>', 'name servers (host:port;host:port)')
    .option('-c, --proxyConfigPath <file>', 'configuration file in the format of rmq-proxy.json; also -pc')
    .option('--grpc-port <port>', 'port for gRPC clients (default: 8081)')
    .option('--remoting-port <port>', 'port for remoting clients, which use it as their name server (default: 8080)')
    .option('--mqtt-port <port>', 'serve MQTT clients on this port')
    .option('--amqp-port <port>', 'serve AMQP 1.0 and JMS clients on this port')
    .option('--metrics-port <port>', 'serve /metrics, /health and /ready on this port')
    .option('--bind-address <host>', 'address to listen on (default: 0.0.0.0)')
    .option('--advertise <host[:port]>', 'address in the routes of remoting clients, such as a load balancer')
    .option('--workers <count>', 'number of threads that serve clients (default: half of the cores, at most 4)')
    .option('--set <key=value>', 'set any option; repeatable', settingsArgument)
    .option('-p, --printConfig', 'print the effective configuration and exit')
    // For compatibility with mqproxy.
    .addOption(new Option('--proxyMode <mode>').hideHelp())
    .addOption(new Option('--brokerConfigPath <file>').hideHelp())
    .allowExcessArguments()
    .action(async (flags: ProxyFlags, { args }: Command) => {
      const verbose = program.opts()['verbose'] === true
      return runProxy(flags, { args, printConfig: flags.printConfig === true, verbose, version: program.version() })
    })
}

export async function runProxy(flags: ProxyFlags, run: BrokerRun): Promise<void> {
  const properties = propertiesOf(flags)
  if (valueOf(properties, 'proxyMode') !== 'LOCAL') return runClusterMode(properties, run)
  const { runBroker } = await import('../../support/run-broker.ts')
  return runBroker(localModeSources(properties), run)
}

function propertiesOf(flags: ProxyFlags): Properties {
  const settings = {
    namesrvAddr: flags.namesrvAddr,
    brokerConfigPath: flags.brokerConfigPath,
    proxyMode: flags.proxyMode,
    grpcServerPort: flags.grpcPort,
    remotingListenPort: flags.remotingPort,
    enableMqtt: flags.mqttPort === undefined ? undefined : 'true',
    mqttPort: flags.mqttPort,
    enableAmqp: flags.amqpPort === undefined ? undefined : 'true',
    amqpPort: flags.amqpPort,
    metricsExporterType: flags.metricsPort === undefined ? undefined : 'PROM',
    metricsPromExporterPort: flags.metricsPort,
    bindAddress: flags.bindAddress,
    remotingAccessAddr: flags.advertise,
    workers: flags.workers,
  }
  return loadProxyProperties(flags.proxyConfigPath, [...Object.entries(settings), ...(flags.set ?? [])])
}

async function runClusterMode(configured: Properties, { args, printConfig, verbose }: BrokerRun): Promise<void> {
  const listed = withDefaults(configured, [['namesrvAddr', thisMachine().namesrvAddr]])
  const hasNamesrvAddr = valueOf(listed, 'namesrvAddr') !== '' && valueOf(listed, 'rmqAddressServerDomain') === ''
  const properties = hasNamesrvAddr ? listed : withAddressServer(listed)
  const { options, warnings: fileWarnings } = readProxyOptions(properties)
  const count = options.workers ?? Math.max(1, defaultIoThreads())
  const effective = maskedOptions(proxyOptionTable, { ...options, workers: count })
  const stray = args.find((word) => word.endsWith('.json'))
  if (stray !== undefined) throw invalidOptions([`${stray} would be ignored: pass it as -pc ${stray}`])
  const warnings = [...fileWarnings, ...reviewArguments(proxyFilePolicy, args, new Map(effective))]
  if (printConfig) {
    for (const warning of warnings) process.stderr.write(`warning: ${warning}\n`)
    process.stdout.write(describeOptions({ effective, keys: proxyKeys, configured: properties }))
    return
  }
  const log = await pinoLog({ verbose, isTerminal: process.stderr.isTTY, files: ['proxy'] })
  const signal = stopSignal()
  for (const warning of warnings) log.warn({}, warning)
  const proxy = await (await import('../../../process/proxy-process.ts')).createProxy(options, count, log)
  await proxy.start()
  const ports = { grpcPort: proxy.grpcPort, remotingPort: proxy.remotingPort }
  log.info({ ...ports, workers: count }, 'started')
  const readiness = systemClock.every(READY_POLL_MS, () => {
    if (proxy.notReadyReason !== undefined) return
    readiness.cancel()
    log.info(ports, 'proxy is ready')
  })
  const booting = whenBooted(
    () => proxy.notReadyReason === undefined,
    () => announce(proxyBootLine(), ['proxy']),
  )
  const end = await ('failed' in proxy ? Promise.race([signal.requested, proxy.failed]) : signal.requested)
  booting.cancel()
  await proxy.close()
  if (end instanceof Error) throw end
  log.info({}, 'stopped')
  // Open handles, such as a half-open client socket, must not delay the exit.
  process.exit(0)
}
