/** What a node has for its clients, put together: what they wait for, where they have read to, and their groups. */
import type { Clock } from '../../lib/clock.ts'
import type { Log } from '../../lib/log.ts'
import type { AutoCreate } from '../tables/auto-create.ts'
import type { Proposals } from '../needs.ts'
import type { NodeTables } from '../node/node-tables.ts'
import type { BrokerOptions } from '../options/options.ts'
import type { TopicConfig } from '../tables/topics.ts'
import type { ClientRelay } from './client-relay.ts'
import { ClientSessions, type ClientSessionsNeeds } from './client-sessions.ts'
import type { Clients } from './clients.ts'
import { CutQueues } from './cut-queues.ts'
import { leaveTopic } from './deleted-topics.ts'
import { GoneTopics } from './gone-topics.ts'
import { NextStarts, type NextStartsNeeds } from './next-starts.ts'
import { OffsetCommits, type OffsetCommitsNeeds } from './offset-commits.ts'
import { PullHold } from './pull-hold.ts'
import { PullOffsets } from './pull-offsets.ts'
import { PullResets } from './pull-resets.ts'
import { hasToTellMembers } from './pulling-groups.ts'
import { SubscriptionWaits } from './subscription-waits.ts'

export interface ClientServicesNeeds {
  readonly tables: Pick<NodeTables, 'offsets' | 'topics' | 'groups' | 'requestModes'>
  readonly store: NextStartsNeeds['store']
  readonly identity: NextStartsNeeds['identity']
  readonly clients: Clients
  readonly relay: ClientSessionsNeeds['relay'] & Pick<ClientRelay, 'sharePullOffsets' | 'onPullOffsets'>
  readonly autoCreate: AutoCreate
  readonly proposals: Pick<Proposals, 'command'>
  readonly leadership: OffsetCommitsNeeds['leadership'] &
    ClientSessionsNeeds['leadership'] &
    NextStartsNeeds['leadership']
  /** Whether this node leads by an election that stood on logs in doubt. */
  readonly isElectedInDoubt: () => boolean
  readonly clock: Clock
  readonly log: Log
  readonly options: Pick<BrokerOptions, 'maxParkedPulls' | 'slaveReadEnable'> & ClientSessionsNeeds['options']
}

/** From a consumer's first pull to its heartbeat on the same new connection, with room for a busy machine. */
const HEARTBEAT_WITHIN_MS = 500
const OFFSETS = { periodMs: 200, maxPending: 200_000 }

export class ClientServices {
  readonly hold: PullHold
  readonly subscriptionWaits: SubscriptionWaits
  readonly resets: PullResets
  readonly goneTopics: GoneTopics
  readonly commits: OffsetCommits
  readonly pullOffsets: PullOffsets
  readonly cutQueues: CutQueues
  readonly sessions: ClientSessions
  readonly #nextStarts: NextStarts
  readonly #need: ClientServicesNeeds

  constructor(need: ClientServicesNeeds) {
    this.#need = need
    const { topics, groups, offsets, requestModes: modes } = need.tables
    const { maxParkedPulls } = need.options
    this.hold = new PullHold({ clock: need.clock, maxParked: maxParkedPulls })
    this.subscriptionWaits = new SubscriptionWaits({ ...need, maxWaiting: maxParkedPulls, waitMs: HEARTBEAT_WITHIN_MS })
    this.resets = new PullResets((group) => hasToTellMembers(need, group))
    this.goneTopics = new GoneTopics(this.resets)
    this.#nextStarts = new NextStarts({ ...need, topics, modes })
    this.commits = new OffsetCommits({ ...need, offsets, options: OFFSETS })
    this.pullOffsets = new PullOffsets({ ...need, report: (positions) => need.relay.sharePullOffsets(positions) })
    need.relay.onPullOffsets((report) => this.pullOffsets.merge(report))
    this.cutQueues = new CutQueues(need)
    this.sessions = new ClientSessions({ ...need, topics, groups })
  }

  /** The entry that is being applied deletes the topic. */
  topicGoes(topic: TopicConfig): void {
    this.#nextStarts.topicGoes(topic)
    this.pullOffsets.forget((name) => name === topic.topicName)
    const { resets, commits } = this
    const { requestModes: modes } = this.#need.tables
    if (this.#need.leadership.isReady) leaveTopic({ ...this.#need, modes, resets, commits }, topic)
  }

  /** Pulls parked as a follower's may be answered by a leader, and the other way round. */
  roleChanged(): void {
    const { leadership, tables } = this.#need
    this.resets.restart(leadership.isReady ? tables.offsets.moved() : [])
    this.#nextStarts.roleChanged()
    if (!leadership.isReady) this.pullOffsets.forget(() => true)
    this.hold.wakeAll()
  }

  close(): void {
    this.commits.close()
    this.pullOffsets.close()
    this.hold.close()
    this.subscriptionWaits.close()
  }
}
