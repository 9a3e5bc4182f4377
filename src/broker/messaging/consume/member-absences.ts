/**
 * Keeps the messages of a member that is away, or late, while the others of its group read on with other filters
 * (docs/internals/messaging.md#pulls). A read stops before the first message that only an absent filter wants, until
 * the leader has recorded that position. `missed-messages.ts` delivers from there once a member has the filter again.
 */
import { allows } from '../../../domain/feature-levels.ts'
import { covers, type Selector, selectorOf, type TopicFilter } from '../../../filter/subscribed-messages.ts'
import { errorCode } from '../../../lib/errors.ts'
import { pace, workMeter } from '../../../lib/pacing.ts'
import { recordProperties, recordQueueOffset } from '../../../message/record.ts'
import { isRetryTopic } from '../../../message/topic-name.ts'
import { sumOf } from '../../foundation/common/budgets.ts'
import { chargedTo, type Command } from '../../foundation/common/ports.ts'
import { type GroupQueue, offsetCommands } from '../../foundation/metadata/consumer-offsets.ts'
import type { ConsumerKind, IndependentMember, TopicGroup } from '../../foundation/progress/consumer-kind.ts'
import type { InTerm, Leading } from '../../foundation/tasks/terms.ts'
import type { DeliveryServices } from '../delivery/services.ts'
import { filterCommands, type GroupFilter, type GroupFilters, keyOf, missedIn, nameOf } from './filter-table.ts'

export interface FilterDeps extends DeliveryServices {
  readonly groupFilters: GroupFilters
}

export interface AbsenceDeps extends FilterDeps {
  readonly memberAbsences: Leading<MemberAbsences>
}

/** The reads since a filter has been present. None of them has skipped a message that it wants. */
export interface Reads {
  readonly filter: TopicFilter
  readonly sinceMs: number
  /** By queue, the lowest offset at which one began. */
  readonly starts: Map<number, number>
}

/** The reads of one topic since its group has last been without members. */
interface Visit {
  readonly sinceMs: number
  /** The filters that were present at the first read. */
  readonly founders: readonly TopicFilter[]
  readonly starts: Map<number, number>
  /** By `nameOf`. */
  readonly reads: Map<string, Reads>
  isOrdered: boolean
  /** Set when the budget has refused a filter. */
  recordsAtMs: number
}

const PERIOD_MS = 500
/** For this long, the group waits at a message of an absent filter. That keeps their order through a restart. */
const WAIT_MS = 10_000
/** A new filter that comes this soon after the group has started counts as having started with it. */
const LATE_MS = 300_000
const FORGET_AFTER_MS = 7 * 24 * 3_600_000
const SLOW_PERIOD_MS = 60_000
/** For each group and topic, because a read may have to evaluate all of them. */
const FILTERS_MAX = 64

const selectors = new WeakMap<TopicFilter, Selector>()
export const selectorFor = (filter: TopicFilter): Selector =>
  selectors.getOrInsertComputed(filter, (one) => selectorOf(one))

/** Empty if the group has a stock member, whose filter applies to the whole group. */
function presentFilters({ clients }: FilterDeps, { topic, group }: TopicGroup): TopicFilter[] {
  return (clients.filtersOf(group, false)?.peers ?? []).flatMap(({ subscribed }) => subscribed.filters.get(topic) ?? [])
}

const isServed = (filter: TopicFilter, present: readonly TopicFilter[]): boolean =>
  present.some((one) => covers(one, filter))

/** The absent filters before whose messages a read with the filter `own` must stop. */
export function awaitedFilters(deps: AbsenceDeps, queue: GroupQueue, own: TopicFilter): GroupFilter[] {
  const recorded = deps.groupFilters.of(queue)
  if (recorded.length === 0) return recorded
  const present = presentFilters(deps, queue)
  if (present.length === 0 && deps.clients.subscription(queue.group, queue.topic) !== undefined) return []
  return recorded.filter(
    (filter) =>
      !isServed(filter, [own, ...present]) &&
      (missedIn(filter, queue.queueId) === undefined || deps.memberAbsences.current?.isWaitingFor(filter) === true),
  )
}

/**
 * Those of a group's `filters` that have missed a message of the queue. That excludes what another one has received, so
 * that retention keeps just what `missed-messages.ts` will deliver.
 */
export function missersOf(filters: readonly GroupFilter[], queueId: number, record: Buffer): GroupFilter[] {
  const properties = recordProperties(record, 0)
  const { missed = [], received = [] } = Object.groupBy(
    filters.filter((one) => selectorFor(one).matches(properties)),
    (one) => (recordQueueOffset(record, 0) < (missedIn(one, queueId) ?? Infinity) ? 'received' : 'missed'),
  )
  return missed.filter(({ missedMs }) => !received.some(({ sinceMs }) => sinceMs <= missedMs))
}

/** Each absent filter is a member of its group that holds what it has missed. */
export function absentFilters(deps: FilterDeps): ConsumerKind {
  const { groupFilters, clock } = deps
  return {
    membersOf: (topic) =>
      groupFilters
        .ofTopic(topic)
        .filter((filter) => filter.missed.length > 0 || !isServed(filter, presentFilters(deps, filter)))
        .map((filter) => memberOf(deps, filter)),
    filterOf(queue, includes) {
      const filters = groupFilters.of(queue)
      if (includes === undefined || filters.length === 0) return undefined
      return async (record) => {
        const { length } = recordProperties(record, 0)
        await pace(clock, 1 + sumOf(filters, (filter) => selectorFor(filter).units(length)))
        return missersOf(filters, queue.queueId, record).some((filter) => includes(nameOf(filter)))
      }
    },
  }
}

function memberOf(deps: FilterDeps, filter: GroupFilter): IndependentMember {
  const isConnected = isServed(filter, presentFilters(deps, filter))
  return {
    group: filter.group,
    name: nameOf(filter),
    isConnected,
    mark: sumOf(filter.missed, ([, queueOffset]) => queueOffset),
    firstOf: (queueId) => missedIn(filter, queueId) ?? Infinity,
    budget: 'groupFilters',
  }
}

/** On the leader. */
export class MemberAbsences {
  readonly #deps: InTerm<FilterDeps>
  /** By group and topic. Groups that have no filter at all are left out. */
  readonly #visits = new Map<string, Map<string, Visit>>()
  /** By `keyOf`, until when reads wait for an absent filter. */
  readonly #waits = new Map<string, number>()
  /** By `keyOf` and queue, the positions to record. */
  readonly #misses = new Map<string, Command>()
  #forgetsAtMs = 0

  constructor(deps: InTerm<FilterDeps>) {
    this.#deps = deps
    const isDue = (): boolean =>
      this.#visits.size + this.#misses.size > 0 || this.#forgetsAtMs <= deps.clock.monotonicMs()
    deps.tasks.every({ name: 'group-filters', periodMs: PERIOD_MS, isDue }, () => this.#run())
  }

  /** Called before each read by a member that can pass queues. `from` is -1 for a pop that may read nothing. */
  reading(queue: GroupQueue, own: TopicFilter, from: number, isOrdered: boolean): void {
    const { groupFilters, clients, topics, clock } = this.#deps
    const { topic, group, queueId } = queue
    const isPlain = own.subString === '*' && clients.filtersOf(group) === undefined && !this.#visits.has(group)
    if ((isPlain && groupFilters.of(queue).length === 0) || isRetryTopic(topic) || !topics.has(topic)) return
    const present = presentFilters(this.#deps, queue)
    if (present.length === 0) return
    const sinceMs = clock.monotonicMs()
    const visit = this.#visits
      .getOrInsertComputed(group, () => new Map())
      .getOrInsertComputed(topic, () => {
        for (const filter of groupFilters.of(queue)) if (filter.missed.length === 0) this.#waits.delete(keyOf(filter))
        return { sinceMs, founders: present, starts: new Map(), reads: new Map(), isOrdered, recordsAtMs: 0 }
      })
    visit.isOrdered = isOrdered
    const all = present.map((filter) =>
      visit.reads.getOrInsertComputed(nameOf(filter), () => ({ filter, sinceMs, starts: new Map() })),
    )
    if (from < 0) return
    for (const { starts } of [visit, ...all]) starts.set(queueId, Math.min(from, starts.get(queueId) ?? from))
  }

  /** A read has stopped at a message that only `filter`, and other absent ones, want. */
  stopped(filter: GroupFilter, queueId: number, next: number): void {
    const key = keyOf(filter)
    if (filter.missed.length === 0) this.#waits.getOrInsert(key, this.#deps.clock.monotonicMs() + WAIT_MS)
    if (this.isWaitingFor(filter)) return
    this.#misses.getOrInsert(`${queueId} ${key}`, filterCommands.move({ key, queueId, from: undefined, next }))
  }

  isWaitingFor(filter: GroupFilter): boolean {
    return (this.#waits.get(keyOf(filter)) ?? 0) > this.#deps.clock.monotonicMs()
  }

  /** Undefined unless a member wants all messages of the filter, and the group has read since it came. */
  readsFor(filter: GroupFilter): { readonly reads: Reads; readonly isOrdered: boolean } | undefined {
    const visit = this.#visits.get(filter.group)?.get(filter.topic)
    const reads = visit?.reads.values().find((one) => covers(one.filter, filter))
    return visit && reads && { reads, isOrdered: visit.isOrdered || this.#deps.locks.isGroupLocked(filter.group) }
  }

  groupChanged(group: string): void {
    const { groupFilters, clock } = this.#deps
    const visits = this.#visits.get(group)
    for (const [topic, { reads }] of visits ?? []) {
      const present = presentFilters(this.#deps, { topic, group })
      const names = new Set(present.map(nameOf))
      for (const [name, { filter: left }] of reads) {
        if (names.has(name)) continue
        reads.delete(name)
        for (const filter of groupFilters.of({ topic, group })) {
          if (covers(left, filter)) this.#waits.set(keyOf(filter), clock.monotonicMs() + WAIT_MS)
        }
      }
      if (reads.size === 0) visits?.delete(topic)
    }
    if (visits?.size === 0) this.#visits.delete(group)
  }

  /** What a reset has skipped is not for a late member either. */
  applied(command: Command): void {
    for (const [topic, group] of offsetCommands.reset.argsOf(command)?.commits ?? []) {
      this.#visits.get(group)?.get(topic)?.starts.clear()
    }
  }

  async #run(): Promise<void> {
    const { clients, proposals, featureLevel, clock } = this.#deps
    const misses = [...this.#misses.values()]
    // A read that stops again reports its position again.
    this.#misses.clear()
    await Promise.all(misses.map((command) => proposals.command(command)))
    const spend = workMeter(clock)
    for (const [group, visits] of allows(featureLevel.current, 'groupFilters') ? this.#visits : []) {
      const mayBeNew = clients.filtersOf(group) !== undefined
      for (const [topic, visit] of visits) {
        if (mayBeNew || this.#deps.groupFilters.of({ topic, group }).length > 0) {
          await this.#record({ topic, group }, visit)
        }
      }
      await spend(visits.size)
    }
    if (clock.monotonicMs() < this.#forgetsAtMs) return
    this.#forgetsAtMs = clock.monotonicMs() + SLOW_PERIOD_MS
    await this.#forgetAbandoned()
  }

  async #record(reader: TopicGroup, visit: Visit): Promise<void> {
    const { groupFilters, groups, topics, owners, proposals, clock } = this.#deps
    const { topic, group } = reader
    const present = presentFilters(this.#deps, reader)
    const known = new Set(groupFilters.of(reader).map(nameOf))
    if (clock.monotonicMs() < visit.recordsAtMs || !groups.has(group)) return
    if (known.size === 0 && new Set(present.map(nameOf)).size < 2) return
    const sinceMs = clock.nowMs()
    const isStarting = clock.monotonicMs() - visit.sinceMs < LATE_MS
    const queues = topics.get(topic)?.readQueueNums ?? 0
    const added = present.flatMap(({ expressionType, subString }) => {
      const filter = { topic, group, expressionType, subString }
      if (known.has(nameOf(filter)) || known.add(nameOf(filter)).size > FILTERS_MAX) return []
      const missed = isStarting && !isServed(filter, visit.founders) ? [...visit.starts] : []
      return filterCommands.record({ ...filter, sinceMs, missedMs: sinceMs, missed, queues })
    })
    try {
      await Promise.all(added.map((command) => proposals.command(chargedTo(owners.ownerOf('groups', group), command))))
    } catch (error) {
      // Like any refusal of a budget, this one is counted. The group then waits for the filter only as its clients ask.
      if (errorCode(error) !== 'BROKER_LIMIT_EXCEEDED') throw error
      visit.recordsAtMs = clock.monotonicMs() + SLOW_PERIOD_MS
    }
  }

  async #forgetAbandoned(): Promise<void> {
    const { groupFilters, readerHolds, proposals, clock, log } = this.#deps
    const spend = workMeter(clock)
    for (const filter of groupFilters.all()) {
      await spend(10)
      const { topic, group, missed } = filter
      const member = memberOf(this.#deps, filter)
      const isAlone = missed.length === 0 && groupFilters.of(filter).length === 1
      if (member.isConnected && !isAlone) continue
      if (!isAlone && (readerHolds.absences.absentMs({ topic, ...member }) ?? 0) <= FORGET_AFTER_MS) continue
      await proposals.command(filterCommands.forget(keyOf(filter)))
      const fields = { topic, group, filter: member.name }
      if (missed.length > 0) log.warn(fields, 'no member has had a filter for a week, so its messages are skipped')
    }
    for (const key of this.#waits.keys()) if (groupFilters.get(key) === undefined) this.#waits.delete(key)
  }
}
