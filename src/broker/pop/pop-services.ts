/** Assembles the services that implement POP consumption on the leader. */
import type { Clock } from '../../lib/clock.ts'
import type { Log } from '../../lib/log.ts'
import type { Random } from '../../lib/prng.ts'
import type { MessageStore } from '../../store/index.ts'
import type { Proposals } from '../common/ports.ts'
import type { BrokerOptions } from '../config/options.ts'
import { DestinationServices } from '../jms/destination-services.ts'
import type { DestinationsTable } from '../jms/destinations-table.ts'
import type { CorruptMessages } from '../maintenance/corrupt-messages.ts'
import type { AutoCreate } from '../metadata/auto-create.ts'
import type { ConsumerOffsets } from '../metadata/consumer-offsets.ts'
import type { SubscriptionGroups } from '../metadata/subscription-groups.ts'
import type { Topics } from '../metadata/topics.ts'
import { Claims } from '../replication/claims.ts'
import type { Leadership } from '../replication/leadership.ts'
import type { BrokerStats } from '../stats/broker-stats.ts'
import type { RegistryBudgets } from '../limits/registries.ts'
import { AcksInFlight } from './acks-in-flight.ts'
import { BlockedQueues } from './blocked-queues.ts'
import { PopProposer } from './checkpoint-proposer.ts'
import type { PopCheckpoints } from './checkpoints.ts'
import { PopHold } from './pop-hold.ts'
import { PopRetention } from './pop-retention.ts'
import { Pops, type PopsDeps } from './pops.ts'
import { PopRevival } from './revival.ts'
import type { RowOwners } from '../limits/row-owners.ts'

export interface PopServicesDeps {
  readonly tables: {
    readonly checkpoints: PopCheckpoints
    readonly destinations: DestinationsTable
    readonly offsets: ConsumerOffsets
    readonly owners: Pick<RowOwners, 'ownerOf' | 'excessOf'>
    readonly topics: Topics
    readonly groups: SubscriptionGroups
  }
  readonly store: Pick<MessageStore, 'pull' | 'queueBounds' | 'isRecentQueue'>
  readonly corruptMessages: Pick<CorruptMessages, 'skipLost'>
  readonly inheritance: PopsDeps['inheritance']
  readonly reader: PopsDeps['reader']
  readonly responses: PopsDeps['responses']
  readonly proposals: Proposals
  readonly leadership: Pick<Leadership, 'isReady' | 'term'>
  readonly autoCreate: AutoCreate
  readonly budgets: Pick<RegistryBudgets, 'longPolls'>
  readonly stats: Pick<BrokerStats, 'delivered'>
  readonly random: Random
  readonly clock: Clock
  readonly log: Log
  readonly options: Pick<
    BrokerOptions,
    | 'enableRetryTopicV2'
    | 'maxTransferBytesOnMessageInMemory'
    | 'popInflightMessageThreshold'
    | 'popFromRetryProbability'
    | 'popFromRetryProbabilityForPriority'
    | 'priorityOrderAsc'
    | 'useSeparateRetryQueue'
  >
}

const MAX_PENDING_CHANGES = 100_000
/** RocketMQ popPollingSize. */
const HOLD_LIMITS = { maxWaitingPerGroup: 1_024 }

export class PopServices {
  readonly popHold: PopHold
  readonly pops: Pops
  readonly proposer: PopProposer
  readonly retention: PopRetention
  readonly destinations: DestinationServices
  readonly acks = new AcksInFlight()
  readonly #revival: PopRevival
  readonly #blockedQueues: BlockedQueues

  constructor(deps: PopServicesDeps) {
    const { checkpoints, offsets, topics, groups } = deps.tables
    const { acks } = this
    this.popHold = new PopHold({ clock: deps.clock, budget: deps.budgets.longPolls, options: HOLD_LIMITS })
    this.proposer = new PopProposer({ ...deps, maxPending: MAX_PENDING_CHANGES })
    const claims = new Claims<string>(deps.leadership)
    this.pops = new Pops({ ...deps, checkpoints, offsets, topics, groups, proposer: this.proposer, claims })
    this.#revival = new PopRevival({ ...deps, checkpoints, acks, claims: new Claims<string>(deps.leadership) })
    this.retention = new PopRetention({ ...deps, checkpoints })
    const { popHold, proposer } = this
    this.#blockedQueues = new BlockedQueues({ ...deps, ordered: checkpoints.ordered, proposer, popHold })
    const wake = (topic: string, group: string): void => popHold.wake(topic, group)
    this.destinations = new DestinationServices({
      ...deps,
      table: deps.tables.destinations,
      owners: deps.tables.owners,
      topics,
      wake,
    })
  }

  close(): void {
    this.#revival.close()
    this.destinations.close()
    this.#blockedQueues.close()
    this.popHold.close()
  }
}
