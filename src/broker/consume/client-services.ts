/** Assembles a node's client-facing state: held pulls, consumer offsets, offset resets and sessions. */
import type { Clock } from '../../lib/clock.ts'
import type { Log } from '../../lib/log.ts'
import type { Proposals } from '../common/ports.ts'
import type { BrokerOptions } from '../config/options.ts'
import type { AutoCreate } from '../metadata/auto-create.ts'
import type { ConsumerOffsets } from '../metadata/consumer-offsets.ts'
import type { RequestModes } from '../metadata/request-modes.ts'
import type { SubscriptionGroups } from '../metadata/subscription-groups.ts'
import type { TopicConfig, Topics } from '../metadata/topics.ts'
import type { ClientRelay } from '../sessions/client-relay.ts'
import { ClientSessions, type ClientSessionsDeps } from '../sessions/client-sessions.ts'
import type { Clients } from '../sessions/clients.ts'
import { SubscriptionWaits } from '../sessions/subscription-waits.ts'
import type { RegistryBudgets } from '../limits/registries.ts'
import { resetConsumersOfDeletedTopic } from './deleted-topics.ts'
import { MissingTopics } from './missing-topics.ts'
import { OffsetCommits, type OffsetCommitsDeps } from './offset-commits.ts'
import { PullHold } from './pull-hold.ts'
import { PullOffsets } from './pull-offsets.ts'
import { PullResets } from './pull-resets.ts'
import { needsResetNotification } from './pulling-groups.ts'
import { RecreatedTopicNotifier, type RecreatedTopicNotifierDeps } from './recreated-topic-notifier.ts'
import { TruncatedQueues } from './truncated-queues.ts'

export interface ClientServicesDeps {
  readonly tables: {
    readonly offsets: ConsumerOffsets
    readonly topics: Topics
    readonly groups: SubscriptionGroups
    readonly requestModes: RequestModes
  }
  readonly store: RecreatedTopicNotifierDeps['store']
  readonly identity: RecreatedTopicNotifierDeps['identity']
  readonly clients: Clients
  readonly budgets: Pick<RegistryBudgets, 'offsetResets' | 'pullOffsets'>
  readonly relay: ClientSessionsDeps['relay'] & Pick<ClientRelay, 'reportPullOffsets' | 'onPullOffsets'>
  readonly autoCreate: AutoCreate
  readonly proposals: Pick<Proposals, 'command'>
  readonly leadership: OffsetCommitsDeps['leadership'] &
    ClientSessionsDeps['leadership'] &
    RecreatedTopicNotifierDeps['leadership']
  /** Whether this node was elected with votes from nodes whose logs may have lost entries. */
  readonly isElectedUncleanly: () => boolean
  readonly clock: Clock
  readonly log: Log
  readonly options: Pick<BrokerOptions, 'maxHeldPulls' | 'slaveReadEnable'> & ClientSessionsDeps['options']
}

/**
 * Time allowed between a consumer's first pull and its heartbeat on a new connection, with a margin for a loaded
 * machine.
 */
const HEARTBEAT_WAIT_MS = 500
const OFFSET_COMMIT_OPTIONS = { periodMs: 200, maxPending: 200_000 }

export class ClientServices {
  readonly hold: PullHold
  readonly subscriptionWaits: SubscriptionWaits
  readonly resets: PullResets
  readonly missingTopics: MissingTopics
  readonly commits: OffsetCommits
  readonly pullOffsets: PullOffsets
  readonly truncatedQueues: TruncatedQueues
  readonly sessions: ClientSessions
  readonly #recreatedTopics: RecreatedTopicNotifier
  readonly #deps: ClientServicesDeps

  constructor(deps: ClientServicesDeps) {
    this.#deps = deps
    const { topics, groups, offsets, requestModes: modes } = deps.tables
    const { maxHeldPulls } = deps.options
    this.hold = new PullHold({ clock: deps.clock, maxParked: maxHeldPulls })
    this.subscriptionWaits = new SubscriptionWaits({ ...deps, maxWaiting: maxHeldPulls, waitMs: HEARTBEAT_WAIT_MS })
    this.resets = new PullResets((group) => needsResetNotification(deps, group), deps.budgets.offsetResets)
    this.missingTopics = new MissingTopics(this.resets, deps.budgets.offsetResets)
    this.#recreatedTopics = new RecreatedTopicNotifier({ ...deps, topics, modes })
    this.commits = new OffsetCommits({ ...deps, offsets, options: OFFSET_COMMIT_OPTIONS })
    this.pullOffsets = new PullOffsets({
      ...deps,
      budget: deps.budgets.pullOffsets,
      report: (positions) => deps.relay.reportPullOffsets(positions),
    })
    deps.relay.onPullOffsets((report) => this.pullOffsets.merge(report))
    this.truncatedQueues = new TruncatedQueues(deps)
    this.sessions = new ClientSessions({ ...deps, topics, groups })
  }

  /** Called while the entry that deletes the topic is applied. */
  beforeTopicDeleted(topic: TopicConfig): void {
    this.#recreatedTopics.beforeTopicDeleted(topic)
    this.pullOffsets.forget({ topic: topic.topicName })
    const { resets, commits } = this
    const { requestModes: modes } = this.#deps.tables
    if (this.#deps.leadership.isReady) resetConsumersOfDeletedTopic({ ...this.#deps, modes, resets, commits }, topic)
  }

  /** Wakes all held pulls, because leaders and followers respond to them differently. */
  roleChanged(): void {
    const { leadership, tables } = this.#deps
    this.resets.restart(leadership.isReady ? tables.offsets.moved() : [])
    this.#recreatedTopics.roleChanged()
    if (!leadership.isReady) this.pullOffsets.clear()
    this.hold.wakeAll()
  }

  close(): void {
    this.commits.close()
    this.pullOffsets.close()
    this.hold.close()
    this.subscriptionWaits.close()
  }
}
