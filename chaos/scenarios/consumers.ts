/** Scenarios in which consumers start or return during a fault, and in which their topic grows. */
import { present } from '../../src/lib/assert.ts'
import { ConsumerRound, until } from '../consumer-round.ts'
import { FAILOVER_MS, type FaultContext, type Heal, outageMs, type Scenario } from '../scenario.ts'
import { killLeader, killMajority } from './processes.ts'

/** A consumer may start only when the fault ends, so the fault does not wait for it longer than this. */
const START_WITHIN_MS = 5_000
/** Long enough for the first offset queries of the new consumers to time out or fail. */
const HOLD_MS = 5_000

function scenario(
  fields: Pick<Scenario, 'name' | 'number' | 'hypothesis' | 'maxGapMs'>,
  disturb: (context: FaultContext, round: ConsumerRound) => Promise<void>,
): Scenario {
  return {
    ...fields,
    family: 'consumers',
    mode: { flush: 'sync', replication: 'sync' },
    usesStockConsumers: true,
    skipsFeatures: true,
    async fault(context) {
      await ConsumerRound.run(context, async (round) => {
        await disturb(context, round)
        await context.cluster.waitUntilServing()
      })
      return () => Promise.resolve()
    },
    holdMs: 0,
    recoverWithinMs: 30_000,
  }
}

function pauseFollowers({ cluster, note }: FaultContext): Promise<Heal> {
  const { leader, nodes } = cluster
  const pids = nodes.filter((node) => node !== leader).map(({ pid }) => present(pid, 'a running node'))
  const signal = (name: string): void => pids.forEach((pid) => process.kill(pid, name))
  note('SIGSTOP both followers')
  signal('SIGSTOP')
  return Promise.resolve(() => Promise.resolve(signal('SIGCONT')))
}

export const consumerScenarios: readonly Scenario[] = [
  scenario(
    {
      name: 'consumers-without-quorum',
      number: '5, 20',
      hypothesis:
        'Consumers that start or return while a majority is paused or, in every second round, dead receive everything afterwards.',
      maxGapMs: outageMs(START_WITHIN_MS + HOLD_MS),
    },
    async (context, round) => {
      await context.cluster.waitUntilServing()
      const heal = await (context.round % 2 === 0 ? pauseFollowers(context) : killMajority(context))
      try {
        await until('the group has no leader', () => context.cluster.leader === undefined)
        await round.startConsumers(START_WITHIN_MS)
        await context.sleep(HOLD_MS)
      } finally {
        await heal()
      }
    },
  ),
  scenario(
    {
      name: 'topic-grows',
      number: '5',
      hypothesis:
        'Groups that have consumed a topic read its new queues and its new broker group from the start, even if they return during a failover.',
      // JVMs start during the election.
      maxGapMs: 2 * FAILOVER_MS,
    },
    async (context, round) => {
      await round.addQueues()
      await round.addBrokerGroup()
      const restart = await killLeader(context)
      await round.startConsumers(START_WITHIN_MS)
      await restart()
    },
  ),
]
