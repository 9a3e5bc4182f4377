/** The options with which `raftmq compare` also tests the user's RocketMQ. */
import type { Command } from 'commander'
import { conditionsOf, type DelayOptions } from '../../../local-cluster/delay-options.ts'
import { type BrokerConf, readBrokerConf } from '../../../local-cluster/rocketmq/broker-conf.ts'
import { type Distribution, findDistribution } from '../../../local-cluster/rocketmq/distribution.ts'
import { MASTER_SLAVE_MODES, ROCKETMQ_MODES, type RocketmqMode } from '../../../local-cluster/rocketmq/modes.ts'
import { argument, directoryArgument, integerArgument, usageError } from '../../support/arguments.ts'
import { refuseOptions } from './command-argument.ts'

export interface RocketmqFlags extends DelayOptions {
  readonly rocketmq?: string
  readonly rocketmqModes?: readonly RocketmqMode[]
  readonly brokerConf?: string
  readonly warmUp?: number
  readonly quick?: boolean
}

export interface ChosenRocketmq extends Distribution {
  readonly modes: readonly RocketmqMode[]
  readonly conf: BrokerConf
  readonly warmUpSeconds: number
}

const WARM_UP_SECONDS = { quick: 60, full: 240 }

const NAMES = new Map<string, readonly RocketmqMode[]>([
  ['master-slave', MASTER_SLAVE_MODES],
  ...ROCKETMQ_MODES.map((mode) => [mode, [mode]] as const),
])

const modesArgument = argument({
  allowed: `a comma-separated list of ${[...NAMES.keys()].join(', ')}`,
  fromText(text) {
    const named = text.split(',').map((name) => NAMES.get(name.trim()))
    return named.includes(undefined) ? undefined : ROCKETMQ_MODES.filter((mode) => named.flat().includes(mode))
  },
})

export const addRocketmqOptions = (command: Command): Command =>
  command
    .option(
      '--rocketmq <dir>',
      'also test the RocketMQ 4.9 or 5.x in this directory, with the Java of JAVA_HOME or the PATH',
      directoryArgument,
    )
    .option(
      '--rocketmq-modes <modes>',
      'its modes, separated by commas: dledger, controller, and master-slave or its flush-replication, such as async-sync (default: all)',
      modesArgument,
    )
    .option('--broker-conf <file>', 'settings for its brokers; names, addresses, paths and credentials are ignored')
    .option(
      '--warm-up <s>',
      `longest warm-up of its JVMs in each mode (default: ${WARM_UP_SECONDS.full}, or ${WARM_UP_SECONDS.quick} with --quick)`,
      integerArgument(1, 3_600),
    )

/** Undefined without `--rocketmq`. @throws if RocketMQ cannot run, or cannot be given the same conditions. */
export async function chooseRocketmq(command: Command, flags: RocketmqFlags): Promise<ChosenRocketmq | undefined> {
  if (flags.rocketmq === undefined) {
    refuseOptions(command, ['rocketmqModes', 'brokerConf', 'warmUp'], 'needs --rocketmq')
    return undefined
  }
  const ofRunningGroup = ['namesrv', 'broker', 'target', 'force', 'dryRun', 'yes']
  refuseOptions(command, [...ofRunningGroup, 'nodes'], 'cannot be used with --rocketmq')
  if (conditionsOf(flags).fsyncMs > 0) {
    usageError(command, "RocketMQ's fsyncs cannot be delayed; pass --fsync-ms 0, and put --out on the slow disk itself")
  }
  const distribution = await findDistribution(flags.rocketmq)
  const available = ROCKETMQ_MODES.filter((mode) => mode !== 'controller' || !isVersion4(distribution))
  const { rocketmqModes: modes = available } = flags
  if (!modes.every((mode) => available.includes(mode))) {
    usageError(command, `RocketMQ ${distribution.version} has no controller mode; remove it from --rocketmq-modes`)
  }
  const warmUpSeconds = flags.warmUp ?? WARM_UP_SECONDS[flags.quick === true ? 'quick' : 'full']
  return { ...distribution, modes, warmUpSeconds, conf: readBrokerConf(flags.brokerConf) }
}

const isVersion4 = ({ version }: Distribution): boolean => version.startsWith('4.')

/** What the user should know before it starts. */
export function rocketmqNotices(rocketmq: ChosenRocketmq): readonly string[] {
  const { version, modes, conf } = rocketmq
  const ports = isVersion4(rocketmq) ? 'its ports' : 'its replication ports'
  return [
    `It also tests RocketMQ ${version}: ${modes.join(', ')}.`,
    `warning: RocketMQ has no setting that keeps ${ports} to loopback, so other machines can reach them while it runs.`,
    ...(conf.ignored.length === 0 ? [] : [`Ignored in --broker-conf: ${conf.ignored.join(', ')}.`]),
  ]
}
