/** The process of one broker node: starts it, tells its supervisor, stops it, and ends with it. */
import { formatAddress } from '../broker/config/options-values.ts'
import type { BrokerConfiguration } from '../broker/config/options.ts'
import { startBroker } from '../server/main.ts'
import type { BrokerParts, RunningBroker } from '../server/running-broker.ts'
import { systemClock } from '../lib/clock.ts'
import { errorCode } from '../lib/errors.ts'
import { logAbout, type Log } from '../lib/log.ts'
import { systemRandom } from '../lib/prng.ts'
import { checkAddresses } from './broker-addresses.ts'
import { supervisorChannel, type SupervisorChannel } from './child-channel.ts'
import { loadClusterSecret } from './cluster-secret-file.ts'
import { collectAsANodeDeps } from './garbage-collection.ts'
import { openFilesMax } from './open-files.ts'
import { pinoLog } from './pino-log.ts'
import { changePropertiesFile } from './properties-file.ts'
import { stopSignal } from './stop-signal.ts'
import { describeError } from './user-errors.ts'

/** How long a supervised node may take for a clean stop. */
const STOP_WITHIN_MS = 15_000

/** A timer of the process may not be longer. */
const HOLD_MS = 2 ** 31 - 1

export interface BrokerProcessOptions {
  readonly verbose: boolean
  /** Where the configuration came from: what is changed while the node runs is written there. */
  readonly configFile?: string | undefined
  /** Of this program. */
  readonly version?: string | undefined
  /** Stands in for parts of this machine: experiments break its disk and its power on purpose. */
  readonly machine?: Partial<Pick<BrokerParts, 'fileSystem' | 'bootId'>>
}

export async function runBrokerProcess(configuration: BrokerConfiguration, how: BrokerProcessOptions): Promise<void> {
  collectAsANodeDeps(process.execArgv)
  // Timers of the clock hold no process, and a node that waits for its folder's lock has nothing else: it would end unsaid.
  const hold = setInterval(() => {}, HOLD_MS)
  try {
    await run(await checkAddresses(configuration), how)
  } finally {
    clearInterval(hold)
  }
}

async function run(
  configuration: BrokerConfiguration,
  { verbose, configFile, version, machine }: BrokerProcessOptions,
): Promise<void> {
  const { options, warnings } = configuration
  const node = options.nodeId === '' ? `slave ${options.brokerId}` : options.nodeId
  const lines = await pinoLog({ verbose, isTerminal: process.stderr.isTTY })
  const log = logAbout({ broker: options.brokerName, node }, lines)
  const signal = stopSignal({ ignoreInterrupt: process.send !== undefined })
  const supervisor = supervisorChannel((reason) => signal.request(reason))
  for (const warning of warnings) log.warn({}, warning)
  if (options.namesrvAddr.length === 0) log.warn({}, 'no name server is named (namesrvAddr): clients find no way here')
  let broker: RunningBroker
  try {
    broker = await startBroker(configuration, {
      log,
      clock: systemClock,
      random: systemRandom,
      clusterSecret: loadClusterSecret(options),
      pid: process.pid,
      version,
      openFilesMax: openFilesMax(),
      saveSettings(changes) {
        if (configFile === undefined) throw new Error('the broker was started without a configuration file (-c)')
        changePropertiesFile(configFile, changes)
      },
      ...machine,
      onStatus: (status) => supervisor?.tell({ type: 'status', status }),
    })
  } catch (error) {
    return fail(error, log, supervisor)
  }
  supervisor?.tell({ type: 'status', status: broker.status })
  log.info({ version, address: formatAddress(options.advertised), dir: options.storePathRootDir }, 'started')
  const end = await Promise.race([signal.asked, broker.ended])
  if (errorCode(end) === 'BROKER_REMOVED') return leave(supervisor)
  if (end instanceof Error) return fail(end, log, supervisor)
  // Nobody would notice a node that hangs in its stop once its supervisor is gone.
  if (supervisor !== undefined) systemClock.after(STOP_WITHIN_MS, () => process.exit(1))
  await broker.close()
  log.info({}, 'stopped')
  supervisor?.close()
  // What still holds the event loop (a client's half-open socket) must not hold the process.
  process.exit(0)
}

/** Its group goes on without it: nothing went wrong, and starting it again would change nothing. */
function leave(supervisor: SupervisorChannel | undefined): never {
  supervisor?.tell({ type: 'removed' })
  supervisor?.close()
  process.exit(0)
}

function fail(error: unknown, log: Log, supervisor: SupervisorChannel | undefined): never {
  const message = describeError(error)
  // On a terminal `main.ts` says it, in a node's log this line does.
  if (supervisor === undefined) throw error
  log.error({}, message)
  supervisor.tell({ type: 'failed', message })
  supervisor.close()
  process.exit(1)
}
