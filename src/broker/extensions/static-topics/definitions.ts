/** What the metadata group does for static topics: it defines them, and decides where their queues belong. */

import { isDeepStrictEqual } from 'node:util'
import { STATIC_QUEUES_MAX, type StaticTopicDescription } from '../../../domain/contracts/static-topics.ts'
import { allows } from '../../../domain/feature-levels.ts'
import { commandWord } from '../../../lib/command-word.ts'
import { sleep } from '../../../lib/clock.ts'
import { SetMap } from '../../../lib/set-map.ts'
import { reservedNameError } from '../../../message/logical-queues.ts'
import { MQTT_TOPIC, topicKind, topicNameError } from '../../../message/topic-name.ts'
import type { RequestOf } from '../../foundation/api/operation.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'
import { alterAttributes, checkAttributeChanges, topicAttributes } from '../../foundation/metadata/attributes.ts'
import { busy } from '../../foundation/replication/proposal-outcomes.ts'
import { type StaticTopicHandlers, staticTopicOperations as operations } from './operations.ts'
import type { StaticTopicBase } from './queue-homes.ts'
import { keyOfQueue, staticTopicCommands as commands, type StaticTopics } from './static-topics.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { chargedTo } from '../../foundation/common/ports.ts'
import { type TopicConfig, topicConfig } from '../../foundation/metadata/topics.ts'
import { limitsOf } from '../../foundation/metadata/topic-limits.ts'
import { MESSAGE_TYPE } from '../../../domain/topic-flags.ts'

export interface DefinitionsDeps extends StaticTopicBase {
  /** The groups that the name servers list for a topic; undefined if none responds. */
  readonly brokersOf: (topic: string) => Promise<readonly string[] | undefined>
}

type Update = RequestOf<typeof operations.updateStaticTopic>
/** The group in which a new queue is to start, if that group can take it. */
type HomeOf = (queueId: number) => string
type Handled =
  | 'updateStaticTopic'
  | 'checkStaticTopic'
  | 'applyQueueMapping'
  | 'moveQueues'
  | 'changeStaticTopic'
  | 'deleteStaticTopic'
  | 'confirmQueueHome'

const DEFAULT_QUEUES = 8
/**
 * A request may call the other groups three times in a row, and must still end within a stock client's timeout of 3 s.
 */
const SYNC_TIMEOUT_MS = 800
/**
 * mqadmin cannot watch the progress of a move, so its request waits this long, which is enough for small queues to
 * arrive.
 */
const MAPPING_WAIT_MS = 1_000
const POLL_MS = 25

const NOT_ASKED: Pick<Awaited<ReturnType<typeof syncGroups>>, 'ordinary' | 'unreachable' | 'highest'> = {
  ordinary: [],
  unreachable: [],
  highest: 0,
}

const invalid = (message: string): Error => brokerError('BROKER_INVALID_PARAMETER', message)

export function describe(staticTopics: StaticTopics, topic: string): StaticTopicDescription {
  const queues = staticTopics.queuesOf(topic)
  return {
    topic,
    queues: queues.map((queue) => ({ brokerName: queue?.home ?? '', movingTo: queue?.target || undefined })),
  }
}

/** Chooses the group with the fewest queues of the topic, and among those the one with the fewest of all topics. */
export function homeChooser(staticTopics: StaticTopics, topic: string, candidates: readonly string[]): () => string {
  const loads = new Map(
    candidates.map((name) => [
      name,
      { own: 0, all: staticTopics.settledByHome.count(name) + staticTopics.byTarget.count(name) },
    ]),
  )
  for (const queue of staticTopics.queuesOf(topic)) {
    const load = queue && loads.get(queue.target || queue.home)
    if (load !== undefined) load.own++
  }
  return () => {
    const [name, load] = [...loads].reduce((a, b) => ((b[1].own - a[1].own || b[1].all - a[1].all) < 0 ? b : a))
    load.own++
    return name
  }
}

export function definitionHandlers(deps: DefinitionsDeps): Pick<StaticTopicHandlers, Handled> {
  const { staticTopics, brokerGroups, proposals, clock } = deps

  return {
    async updateStaticTopic(request, context) {
      await define(deps, request, ownerOf(context))
      return describe(staticTopics, request.topic)
    },

    async checkStaticTopic(request) {
      await definitionOf(deps, request)
    },

    async applyQueueMapping({ topic, queueCount, brokerName, homes }, context) {
      // mqadmin sends a request to every group, in any order, with only that group's queues. The first one that has a
      // new queue creates them all. Those that it does not name belong elsewhere, but it tells where only if there is
      // just one other group. Otherwise they start here, and the following requests move them while they are empty.
      const existing = staticTopics.live(topic)?.config.readQueueNums
      if (homes.some(([queueId]) => queueId >= (existing ?? 0)) && existing !== queueCount) {
        const others = brokerGroups.namesIn('active').filter((name) => name !== brokerName)
        const rest = others.length === 1 ? others[0] : undefined
        const named = new Map(homes)
        await define(
          deps,
          { topic, queueCount },
          ownerOf(context),
          (queueId) => named.get(queueId) ?? rest ?? brokerName,
        )
      } else if (existing !== queueCount) await definitionOf(deps, { topic, queueCount })
      const moves = homes.map(([queueId, home]) => ({ topic, queueId, brokerName: home }))
      await move(deps, moves)
      const id = staticTopics.live(topic)?.id
      const isMoving = (): boolean => moves.some((one) => Boolean(staticTopics.queue(keyOfQueue(one), id)?.target))
      for (let waitedMs = 0; waitedMs < MAPPING_WAIT_MS && isMoving(); waitedMs += POLL_MS) await sleep(clock, POLL_MS)
    },

    moveQueues: ({ moves }) => move(deps, moves),

    async changeStaticTopic(request) {
      if (staticTopics.live(request.topic) === undefined) throw notStatic(request.topic)
      await define(deps, request, undefined)
    },

    async deleteStaticTopic({ topic }) {
      await proposals.command(commands.delete(topic))
      await finishDeletion(deps, topic, true)
    },

    async confirmQueueHome({ id, generation, brokerName, ...queue }) {
      await proposals.command(commands.confirm({ key: keyOfQueue(queue), id, generation, home: brokerName }))
    },
  }
}

async function define(
  deps: DefinitionsDeps,
  request: Update,
  owner: string | undefined,
  homeOf?: HomeOf,
): Promise<void> {
  const { proposals } = deps
  const { topic } = request
  const command = await definitionOf(deps, request, homeOf)
  if (!(await proposals.command(owner === undefined ? command : chargedTo(owner, command)))) {
    throw busy(`topic ${topic} was changed at the same time; retry`)
  }
  await syncGroups(deps, topic)
}

/**
 * Validates the request, and returns the command that defines the topic. The command fails if the topic changes
 * before it is applied.
 */
async function definitionOf(deps: DefinitionsDeps, request: Update, homeOf?: HomeOf) {
  const { staticTopics, brokerGroups, clock } = deps
  const { topic, brokerNames, attributes = {} } = request
  const problem = topicNameError(topic) ?? reservedNameError(topic)
  if (problem !== undefined) throw invalid(problem)
  if (topicKind(topic, [deps.identity]) !== 'user' || isPlaced(topic) || brokerGroups.get(topic) !== undefined) {
    throw invalid(`${topic} is a system topic, and cannot be static`)
  }
  for (const name of brokerNames ?? []) requireActive(deps, name)

  const previous = staticTopics.get(topic)
  const live = staticTopics.live(topic)
  const { ordinary, unreachable, highest } = live === undefined ? await findOrdinary(deps, topic) : NOT_ASKED
  if (ordinary.length > 1) {
    throw invalid(
      `${topic} is an ordinary topic of ${ordinary.map(([name]) => name).join(' and ')}, whose queues cannot be merged; create a static topic with another name`,
    )
  }
  const [convertedIn, converted, obstacle] = ordinary[0] ?? []
  if (obstacle !== undefined) throw invalid(`${topic} has ${obstacle}, which a static topic cannot have`)
  const current = live?.config ?? converted
  const queueCount = checkedQueueCount(request, current)
  checkAttributeChanges(topicAttributes, current?.attributes, attributes)
  const base = current ?? topicConfig(topic)
  const config: TopicConfig = {
    topicName: topic,
    readQueueNums: queueCount,
    writeQueueNums: queueCount,
    perm: request.perm ?? base.perm,
    topicFilterType: base.topicFilterType,
    topicSysFlag: base.topicSysFlag,
    order: request.order ?? base.order,
    attributes: alterAttributes(base.attributes, attributes),
  }
  const { expectedQueueCount: expected } = request
  const isRepeated = isDeepStrictEqual(live?.config, config)
  if (expected !== undefined && expected !== (current?.readQueueNums ?? 0) && !isRepeated) {
    const state = current === undefined ? 'does not exist' : `already exists, with ${current.readQueueNums} queues`
    throw brokerError('BROKER_ILLEGAL_OPERATION', `topic ${topic} ${state}`)
  }
  deps.retentionPolicy.check(config, current)
  const type = config.attributes[MESSAGE_TYPE]
  if (type === 'PRIORITY') throw invalid('a PRIORITY topic cannot be static, because its queues are its priorities')
  if (type === 'LITE') {
    throw invalid('a LITE topic cannot be static, because the offsets of its keys cannot move with a queue')
  }
  if (type === 'MIXED' && !deps.options.enableMixedMessageType) throw invalid('MIXED message type is not supported.')

  const candidates = brokerNames ?? brokerGroups.namesIn('active').filter((name) => !unreachable.includes(name))
  const added = queueCount - (live?.config.readQueueNums ?? 0)
  if (added > 0 && candidates.length === 0) throw busy(`no active broker group can take the queues of ${topic}`)
  const choose = homeChooser(staticTopics, topic, candidates)
  const homes = Array.from({ length: added }, (_, at) => {
    const asked = homeOf?.(queueCount - added + at)
    return convertedIn ?? (asked !== undefined && candidates.includes(asked) ? asked : choose())
  })
  const isAgeChanged = live !== undefined && limitsOf(config).maxAgeMs !== limitsOf(live.config).maxAgeMs
  const holders = isAgeChanged ? staticTopics.queuesOf(topic).flatMap((one) => one?.target || one?.home || []) : []
  await requireLimitsAccepted(deps, config, [...homes, ...holders])
  // A group that does not respond may have had a topic of this name.
  const start = unreachable.length > 0 ? Math.max(highest, deps.recoveries.newBase()) : highest
  const hasStart = start > 0 && convertedIn === undefined && allows(deps.featureLevel.current, 'staticStarts')
  const row =
    live === undefined
      ? {
          id: Math.max(Math.floor(clock.nowMs()), (previous?.id ?? 0) + 1),
          version: 0,
          config,
          convertedIn,
          ...(hasStart && { start }),
          isDeleted: false,
        }
      : { ...live, version: live.version + 1, config }
  return commands.define(row, previous, homes)
}

async function move(deps: DefinitionsDeps, moves: RequestOf<typeof operations.moveQueues>['moves']): Promise<void> {
  const { staticTopics, proposals } = deps
  const arrivals = new SetMap()
  for (const { topic, queueId, brokerName } of moves) {
    const queue = staticTopics.queue(keyOfQueue({ topic, queueId }), staticTopics.live(topic)?.id)
    if (queue !== undefined && queue.home !== brokerName) arrivals.add(topic, brokerName)
  }
  await Promise.all(
    Array.from(new Set(moves.map(({ topic }) => topic)), (topic) =>
      requireLimitsAccepted(deps, staticTopics.live(topic)?.config, arrivals.get(topic)),
    ),
  )
  const targets = moves.flatMap(({ topic, queueId, brokerName }) => {
    const key = keyOfQueue({ topic, queueId })
    const { id, config } = staticTopics.live(topic) ?? {}
    if (config === undefined) throw notStatic(topic)
    const queue = staticTopics.queue(key, id)
    if (queue === undefined) throw invalid(`${topic} has the queues 0 to ${config.readQueueNums - 1}, got ${queueId}`)
    if ((queue.target || queue.home) === brokerName) return []
    requireActive(deps, brokerName)
    return [[key, queue.id, brokerName] as const]
  })
  if (targets.length > 0) await proposals.command(commands.target(targets))
}

/**
 * Throws if one of the groups cannot keep messages for the topic's maximum age. A group that does not respond gets
 * its queues anyway, and then keeps its log for as long as they need (`topic-limits/log-guard.ts`).
 */
async function requireLimitsAccepted(
  deps: DefinitionsDeps,
  config: TopicConfig | undefined,
  names: readonly string[],
): Promise<void> {
  if (config === undefined || limitsOf(config).maxAgeMs === undefined) return
  const request = { topic: config.topicName, attributes: config.attributes }
  const ask = (name: string) => deps.otherGroups.call(name, operations.checkStaticRetention, request, SYNC_TIMEOUT_MS)
  for (const result of await Promise.allSettled([...new Set(names)].map(ask))) {
    if (result.status === 'fulfilled' && result.value.problem !== undefined) throw invalid(result.value.problem)
  }
}

function requireActive({ brokerGroups }: DefinitionsDeps, name: string): void {
  const state = brokerGroups.get(name)?.state ?? 'not a member of this cluster'
  if (state !== 'active') {
    throw invalid(`broker group ${name} cannot take queues, because it is ${state}; choose an active group`)
  }
}

/**
 * Finds the groups that have an ordinary topic of this name. Throws if a group that may have one cannot be asked,
 * because the static topic would hide that topic and its messages.
 */
async function findOrdinary(deps: DefinitionsDeps, topic: string) {
  const { brokerGroups } = deps
  const [found, listed] = await Promise.all([syncGroups(deps, topic), deps.brokersOf(topic)])
  const members = brokerGroups.namesIn('active', 'draining')
  const foreign = listed?.find((name) => !members.includes(name))
  if (foreign !== undefined) {
    throw invalid(`${foreign}, which is not a member of this cluster, has a topic ${topic}; choose another name`)
  }
  const silent = found.unreachable.find((name) => listed?.includes(name) !== false)
  if (silent !== undefined) throw busy(`${silent} may have a topic ${topic}, and did not respond; retry`, 'remote')
  return found
}

/**
 * Asks every group to apply the current definition of the topic. A group that does not respond applies it later on its
 * own.
 */
async function syncGroups(
  deps: DefinitionsDeps,
  topic: string,
  { start, names = deps.brokerGroups.namesIn('active', 'draining') }: { start?: number; names?: string[] } = {},
) {
  const ordinary: (readonly [name: string, TopicConfig, obstacle: string | undefined])[] = []
  const unreachable: string[] = []
  const positions = new Map<string, number>()
  const request = { topic, start }
  const ask = (name: string) => deps.otherGroups.call(name, operations.syncStaticTopic, request, SYNC_TIMEOUT_MS)
  for (const [at, result] of (await Promise.allSettled(names.map(ask))).entries()) {
    const name = names[at] ?? ''
    if (result.status === 'rejected') unreachable.push(name)
    else {
      const { ordinary: config, obstacle, highest = 0 } = result.value
      positions.set(name, highest)
      if (config !== undefined) ordinary.push([name, config, obstacle])
    }
  }
  return { ordinary, unreachable, positions, highest: Math.max(0, ...positions.values()) }
}

/**
 * Removes the marker of a deleted topic if every group has deleted its part. Returns whether all groups have done so.
 *
 * Every group learns where the topic ended, because the groups that had its queues may be removed before a successor is
 * created. A group that misses the first attempt may never tell, so a base stands in for its queues.
 */
export async function finishDeletion(deps: DefinitionsDeps, topic: string, isFirst = false): Promise<boolean> {
  const marker = deps.staticTopics.get(topic)
  const { unreachable, positions, highest } = await syncGroups(deps, topic)
  const isComplete = unreachable.length === 0
  if (!isComplete && !isFirst) return false
  const start = isComplete ? highest : Math.max(highest, deps.recoveries.newBase())
  const names = [...positions].flatMap(([name, position]) => (position < start ? name : []))
  if ((await syncGroups(deps, topic, { start, names })).unreachable.length > 0 || !isComplete) return false
  if (marker?.isDeleted === true) await deps.proposals.command(commands.purge({ topic, id: marker.id }))
  return true
}

function checkedQueueCount({ topic, queueCount: requested }: Update, current: TopicConfig | undefined): number {
  const existing = current && Math.max(current.readQueueNums, current.writeQueueNums)
  const queueCount = requested ?? existing ?? DEFAULT_QUEUES
  if (queueCount < 1 || queueCount > STATIC_QUEUES_MAX) {
    throw invalid(`a static topic must have 1 to ${STATIC_QUEUES_MAX} queues, got ${queueCount}`)
  }
  if (queueCount < (existing ?? 0)) {
    throw invalid(`${topic} has ${existing} queues, and a static topic cannot lose any; got ${queueCount}`)
  }
  return queueCount
}

const isPlaced = (topic: string): boolean => topic === MQTT_TOPIC || topic.startsWith('JMS_TEMP_')

const notStatic = (topic: string): Error =>
  brokerError(
    'BROKER_TOPIC_NOT_EXIST',
    `${topic} is not a static topic; to make it one, run raftmq topic set ${commandWord(topic)} --static`,
  )
