/** Keeps this group's row of `GroupTopics` up to date. Runs on the leader, and only if the cluster has other groups. */
import { isDeepStrictEqual } from 'node:util'
import { Alarm } from '../../../lib/alarm.ts'
import type { Clock } from '../../../lib/clock.ts'
import { errorCode, toError } from '../../../lib/errors.ts'
import { collectPaced } from '../../../lib/pacing.ts'
import { topicKind } from '../../../message/topic-name.ts'
import type { Lifecycle } from '../../foundation/api/feature.ts'
import type { BrokerGroups } from '../../foundation/cluster/broker-groups.ts'
import type { Cluster } from '../../foundation/cluster/cluster.ts'
import type { BrokerIdentity } from '../../foundation/common/identity.ts'
import type { Topics } from '../../foundation/metadata/topics.ts'
import type { Leadership } from '../../foundation/replication/leadership.ts'
import { type GroupTopics, LISTED_TOPICS_MAX, type TopicList } from './group-topics.ts'
import { healthOperations } from './operations.ts'
import type { QueueLocations } from '../../foundation/metadata/queue-locations.ts'

export interface TopicReporterDeps {
  readonly topics: Pick<Topics, 'all' | 'version'>
  readonly groupTopics: Pick<GroupTopics, 'get'>
  readonly queueLocations: Pick<QueueLocations, 'staticConfigOf' | 'staticQueuesOf'>
  readonly brokerGroups: Pick<BrokerGroups, 'size'>
  readonly cluster: Pick<Cluster, 'call' | 'isServing' | 'watch' | 'onServingChange'>
  readonly leadership: Pick<Leadership, 'isReady'>
  readonly identity: Pick<BrokerIdentity, 'brokerName' | 'clusterName'>
  readonly clock: Clock
  readonly fatal: (error: Error) => void
}

/** Every report is written to the logs of all groups, so clients that create topics must not set the pace. */
const INTERVAL_MS = 1_000

export class TopicReporter implements Lifecycle {
  readonly #deps: TopicReporterDeps
  readonly #alarm: Alarm
  #counter = -1
  #isDirty = false
  #isReporting = false
  #isClosed = false
  #earliestMs = 0

  constructor(deps: TopicReporterDeps) {
    this.#deps = deps
    this.#alarm = new Alarm(deps.clock, () => void this.#report())
    // A metadata group that is replaced by force can take this group's last report with it.
    deps.cluster.watch('groupTopics', (keys) => {
      if (keys?.includes(deps.identity.brokerName) !== false) this.#wake()
    })
    for (const table of ['brokerGroups', 'staticTopics']) deps.cluster.watch(table, () => this.#wake())
    deps.cluster.onServingChange(() => this.#wake())
  }

  applied(): void {
    if (this.#deps.topics.version.counter !== this.#counter) this.#wake()
  }

  roleChanged(): void {
    this.#wake()
  }

  close(): void {
    this.#isClosed = true
    this.#alarm.cancel()
  }

  get #isActive(): boolean {
    const { leadership, brokerGroups, cluster } = this.#deps
    return !this.#isClosed && leadership.isReady && brokerGroups.size > 1 && cluster.isServing
  }

  #wake(): void {
    this.#counter = this.#deps.topics.version.counter
    this.#isDirty = true
    if (this.#isActive && !this.#isReporting) this.#alarm.fireBy(this.#earliestMs)
  }

  async #report(): Promise<void> {
    const { groupTopics, cluster, identity, clock, fatal } = this.#deps
    const { brokerName } = identity
    if (!this.#isActive) return
    this.#isDirty = false
    this.#isReporting = true
    const topics = await this.#list()
    const isChanged = !isDeepStrictEqual(topics, groupTopics.get(brokerName))
    if (isChanged && this.#isActive) {
      await cluster.call(healthOperations.reportGroupTopics, { brokerName, topics }).catch((error: unknown) => {
        // The cluster feature logs why the metadata group is unavailable.
        if (errorCode(error) === 'RMQ_ASSERTION') fatal(toError(error))
        this.#isDirty = true
      })
    }
    if (isChanged || topics.count >= LISTED_TOPICS_MAX) this.#earliestMs = clock.monotonicMs() + INTERVAL_MS
    this.#isReporting = false
    if (this.#isDirty) this.#wake()
  }

  async #list(): Promise<TopicList> {
    const { topics, queueLocations, identity, clock } = this.#deps
    const isInternal = (name: string): boolean => topicKind(name, [identity]) !== 'user'
    // Every group has a row for a static topic, even if it holds none of its queues.
    const isElsewhere = (name: string): boolean =>
      queueLocations.staticConfigOf(name) !== undefined &&
      !queueLocations.staticQueuesOf(name).some((queue) => queue?.home === identity.brokerName)
    const names = await collectPaced(clock, topics.all(), ({ topicName: name }) =>
      isInternal(name) || isElsewhere(name) ? undefined : name,
    )
    return { names: names.sort().slice(0, LISTED_TOPICS_MAX), count: names.length }
  }
}
