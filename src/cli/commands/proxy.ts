import { readFileSync } from 'node:fs'
import { type Command, InvalidArgumentError, Option } from 'commander'
import { loadClusterSecret } from '../../host/cluster-secret-file.ts'
import { withEnvironment } from '../../host/environment-settings.ts'
import { tuneGarbageCollector } from '../../host/garbage-collection.ts'
import { openFilesMax } from '../../host/open-files.ts'
import { pinoLog } from '../../host/pino-log.ts'
import { stopSignal } from '../../host/stop-signal.ts'
import { systemClock } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import { invalidOptions, maskedOptions } from '../../lib/options.ts'
import { override, type Properties } from '../../lib/properties.ts'
import { parseProxyConfig, proxyKeys, proxyOptionTable, readProxyOptions } from '../../server/proxy-options.ts'
import { ProxyServer } from '../../server/proxy.ts'
import { javaTlsArguments } from '../support/arguments.ts'
import { describeOptions } from '../support/option-report.ts'

type Setting = readonly [key: string, value: string]

interface ProxyFlags {
  readonly namesrvAddr?: string
  readonly proxyConfigPath?: string
  readonly proxyMode?: string
  readonly grpcPort?: string
  readonly remotingPort?: string
  readonly metricsPort?: string
  readonly bindAddress?: string
  readonly advertise?: string
  readonly set?: readonly Setting[]
  readonly printConfig?: boolean
}

const READY_POLL_MS = 20

export function register(program: Command): void {
  program
    .command('proxy')
    .description(
      'Start a stateless proxy for gRPC and remoting clients. It follows leaders and holds requests through an election. ' +
        'Ctrl-C or SIGTERM shuts it down gracefully.',
    )
    .option('-n, --namesrvAddr <addresses>', 'name servers (host:port;host:port)')
    .option('-c, --proxyConfigPath <file>', 'configuration file in the format of rmq-proxy.json; also -pc')
    .option('--grpc-port <port>', 'port for gRPC clients (default: 8081)')
    .option('--remoting-port <port>', 'port for remoting clients, which use it as their name server (default: 8080)')
    .option('--metrics-port <port>', 'serve /metrics, /health and /ready on this port')
    .option('--bind-address <host>', 'address to listen on (default: 0.0.0.0)')
    .option('--advertise <host:port>', 'address in the routes of remoting clients, such as a load balancer')
    .option('--set <key=value>', 'set any option; repeatable', collectSetting)
    .option('-p, --printConfig', 'print the effective configuration and exit')
    // For compatibility with mqproxy.
    .addOption(new Option('--proxyMode <mode>').hideHelp())
    .action((flags: ProxyFlags) => run(flags, program.opts()['verbose'] === true))
}

function collectSetting(text: string, earlier: readonly Setting[] = []): readonly Setting[] {
  const at = text.indexOf('=')
  if (at <= 0) throw new InvalidArgumentError('It must have the form key=value.')
  return [...earlier, [text.slice(0, at), text.slice(at + 1)]]
}

function readConfig(path: string): Properties {
  let text: string
  try {
    text = readFileSync(path, 'utf8')
  } catch (error) {
    throw invalidOptions([`the configuration file ${path} cannot be read: ${errorMessage(error)}`], error)
  }
  return parseProxyConfig(text, path)
}

function propertiesOf(flags: ProxyFlags): Properties {
  const { proxyConfigPath } = flags
  const file = proxyConfigPath === undefined ? { source: 'defaults', entries: [] } : readConfig(proxyConfigPath)
  let properties = withEnvironment(file, 'PROXY', proxyKeys.names)
  const isSet = (name: string): boolean => properties.entries.some(({ key, value }) => key === name && value !== '')
  // RocketMQ's start script takes the TLS mode from system properties.
  for (const word of javaTlsArguments(process.env)) {
    const [key, value] = collectSetting(word.slice('-D'.length))[0] ?? ['', '']
    if (!isSet(key)) properties = override(properties, key, value)
  }
  const settings = {
    namesrvAddr: flags.namesrvAddr ?? (isSet('namesrvAddr') ? undefined : process.env['NAMESRV_ADDR']),
    proxyMode: flags.proxyMode,
    grpcServerPort: flags.grpcPort,
    remotingListenPort: flags.remotingPort,
    metricsExporterType: flags.metricsPort === undefined ? undefined : 'PROM',
    metricsPromExporterPort: flags.metricsPort,
    bindAddress: flags.bindAddress,
    remotingAccessAddr: flags.advertise,
  }
  for (const [key, value] of [...Object.entries(settings), ...(flags.set ?? [])])
    if (value !== undefined) properties = override(properties, key, value)
  return properties
}

async function run(flags: ProxyFlags, verbose: boolean): Promise<void> {
  const properties = propertiesOf(flags)
  const { options, warnings } = readProxyOptions(properties)
  if (flags.printConfig === true) {
    for (const warning of warnings) process.stderr.write(`warning: ${warning}\n`)
    const effective = maskedOptions(proxyOptionTable, options)
    process.stdout.write(describeOptions({ effective, keys: proxyKeys, configured: properties }))
    return
  }
  tuneGarbageCollector(process.execArgv)
  const log = await pinoLog({ verbose, isTerminal: process.stderr.isTTY })
  const signal = stopSignal()
  for (const warning of warnings) log.warn({}, warning)
  const clusterSecret = loadClusterSecret(options)
  const proxy = new ProxyServer(options, { clock: systemClock, log, clusterSecret, openFilesMax: openFilesMax() })
  await proxy.start()
  const ports = { grpcPort: proxy.grpcPort, remotingPort: proxy.remotingPort }
  log.info(ports, 'started')
  const readiness = systemClock.every(READY_POLL_MS, () => {
    if (proxy.notReadyReason !== undefined) return
    readiness.cancel()
    log.info(ports, 'proxy is ready')
  })
  await signal.requested
  await proxy.close()
  log.info({}, 'stopped')
  // Open handles, such as a half-open client socket, must not delay the exit.
  process.exit(0)
}
