/** What the readers of each queue have not consumed, and which of them are away. Retention asks here. */
import { workMeter } from '../../../lib/pacing.ts'
import { isLightQueue, isListable, listingsOf } from '../../../message/logical-queues.ts'
import { recordOffset } from '../../../message/record.ts'
import { isDlqTopic, RESEND_GROUP, isSystemGroup } from '../../../message/topic-name.ts'
import type { Base } from '../base/base.ts'
import { sumOf } from '../common/budgets.ts'
import { keyParts } from '../metadata/table-rows.ts'
import { Absences, type Absentee } from './absences.ts'
import { forgetCommand, type IndependentMember, type TopicGroup } from './consumer-kind.ts'
import { type ConsumerProgress, NO_GROUP, READ_UNITS } from './consumer-progress.ts'
import { type Absence, firstOf, type Hold, type HoldQuery, mayYield, type RecordFilter } from './queue-holds.ts'

export interface ReaderHoldsDeps extends Base {
  readonly progress: ConsumerProgress
}

type Spend = ReturnType<typeof workMeter>

/** The unconsumed messages of some readers of light message queues. */
interface LightBacklog {
  /** The first one, by the name of the queue. */
  readonly positions: Map<string, number>
  /**
   * The oldest one by parent topic. A queue that lists the messages of several topics may hold messages of any topic,
   * and has the key ''.
   */
  readonly firsts: Map<string, Pick<Hold, 'group' | 'absence'> & { readonly offset: number }>
}

export class ReaderHolds {
  readonly absences: Absences
  readonly #deps: ReaderHoldsDeps

  constructor(deps: ReaderHoldsDeps) {
    this.#deps = deps
    this.absences = new Absences(deps, () => this.#absentees())
  }

  /**
   * The holds according to the replicated tables. A topic that expects readers and has none counts as unconsumed.
   * Scheduled messages, open transactions and other records of the broker are not considered. The search takes many
   * turns, and offsets may be reset meanwhile.
   */
  async *holds(query: HoldQuery): AsyncGenerator<Hold> {
    const { store, progress, clock } = this.#deps
    const spend = workMeter(clock)
    const readersOf = progress.allReaders()
    for (const topic of Array.from(store.topics())) {
      // A closed queue counts too, because its move may be cancelled.
      const queueIds = store.queueIds(topic).filter((queueId) => query.includes(topic, queueId))
      await spend(1 + queueIds.length)
      if (queueIds.length === 0) continue
      const members = progress.membersOf(topic)
      const groups = readersOf(topic)
      const lacksReader = groups.length + members.length === 0 && progress.expectsReaders(topic)
      const awaitsResend = isDlqTopic(topic) && !groups.includes(RESEND_GROUP)
      const absent = lacksReader || awaitsResend ? [NO_GROUP] : []
      for (const group of [...absent, ...this.#withOwnHolds(topic, groups, members)]) {
        const absence = group === NO_GROUP ? 'away' : this.#absenceOf({ topic, group })
        for (const queueId of queueIds) {
          const hold = progress.holdOf({ topic, group, queueId })
          yield { absence, ...hold }
          await spend(3 + (hold.earlier?.length ?? 0) / 20)
        }
      }
      yield* this.#memberHolds(topic, queueIds, members, spend)
    }
    yield* this.#lightQueueHolds(query, spend)
  }

  /** Leaves out the groups that consist of nothing but their `members`. */
  #withOwnHolds(topic: string, groups: readonly string[], members: readonly IndependentMember[]): readonly string[] {
    const { progress, offsets } = this.#deps
    const divided = new Set(members.map(({ group }) => group))
    return groups.filter(
      (group) =>
        !divided.has(group) || offsets.ofTopic(topic, group).size > 0 || progress.isConnected({ topic, group }),
    )
  }

  /** For each group and queue, one hold for the members that are away, and one for all others. */
  async *#memberHolds(topic: string, queueIds: number[], members: readonly IndependentMember[], spend: Spend) {
    type First = Pick<Hold, 'from' | 'absence' | 'release'>
    const groups = new Map<string, { readonly away: Set<string>; readonly firsts: [First[], First[]] }>()
    for (const member of members) {
      const absent = member.isConnected ? undefined : this.absences.absenceOf({ topic, ...member })
      const absence = member.hasLeft === true ? 'left' : absent
      const release = member.isConnected ? undefined : forgetCommand(topic, member)
      const group = groups.getOrInsertComputed(member.group, () => ({ away: new Set<string>(), firsts: [[], []] }))
      if (mayYield(absence)) group.away.add(member.name)
      const firsts = group.firsts[mayYield(absence) ? 1 : 0]
      for (const [at, queueId] of queueIds.entries()) {
        const from = member.firstOf(queueId)
        if (from < (firsts[at]?.from ?? Infinity)) firsts[at] = { from, absence, release }
      }
      const turn = spend(2 + queueIds.length / 10)
      if (turn !== undefined) await turn
    }
    for (const [group, { away, firsts }] of groups) {
      for (const [at, queueId] of queueIds.entries()) {
        for (const first of firsts.flatMap((ofQueues) => ofQueues[at] ?? [])) {
          const queue = { topic, group, queueId }
          const filter = this.#deps.progress.filterOf(queue, (name) => away.has(name) === mayYield(first.absence))
          yield { ...queue, ...first, reason: 'unconsumed', filter } satisfies Hold
        }
      }
    }
  }

  /**
   * The holds of the readers of light message queues. These readers have their offsets in the light message queue, so
   * the offsets must be translated to the topics that store its messages.
   */
  async *#lightQueueHolds({ includes }: HoldQuery, spend: Spend): AsyncGenerator<Hold> {
    const { store, progress } = this.#deps
    const away: LightBacklog = { positions: new Map(), firsts: new Map() }
    const others: LightBacklog = { positions: new Map(), firsts: new Map() }
    for await (const { topic: name, group } of this.#lightQueueReaders(spend)) {
      const absence = this.#absenceOf({ topic: name, group })
      const { positions, firsts } = absence === 'away' ? away : others
      const next = firstOf(progress.holdOf({ topic: name, group, queueId: 0 }))
      positions.set(name, Math.min(next, positions.get(name) ?? next))
      const parent = store.logical.soleTopicOf(name) ?? ''
      const offset = await this.#offsetOf(name, next)
      if (offset < (firsts.get(parent)?.offset ?? Infinity)) firsts.set(parent, { offset, group, absence })
      await spend(offset < Infinity ? READ_UNITS : 2)
    }
    for (const { positions, firsts } of [others, away]) {
      const filter: RecordFilter = (record) =>
        listingsOf(record).some(({ name, queueOffset }) => queueOffset >= (positions.get(name) ?? Infinity))
      for (const [parent, { offset, ...reader }] of firsts) {
        for (const topic of parent === '' ? Array.from(store.topics()).filter(isListable) : [parent]) {
          for (const queueId of store.queueIds(topic)) {
            const bounds = store.queueBounds(topic, queueId)
            if (bounds === undefined || !includes(topic, queueId)) continue
            const from = offset < store.logStart ? 0 : await store.queueOffsetAt(topic, queueId, offset, bounds)
            yield { topic, queueId, ...reader, reason: 'unconsumed', from, filter }
            await spend(READ_UNITS)
          }
        }
      }
    }
  }

  async *#lightQueueReaders(spend: Spend): AsyncGenerator<TopicGroup> {
    for (const [key] of this.#deps.offsets.all()) {
      const turn = spend()
      if (turn !== undefined) await turn
      const [topic, group] = keyParts(key)
      if (isLightQueue(topic) && !isSystemGroup(group)) yield { topic, group }
    }
  }

  /** The CommitLog offset of the first message of a logical queue from `queueOffset` on; Infinity if there is none. */
  async #offsetOf(name: string, queueOffset: number): Promise<number> {
    const { store } = this.#deps
    for (let from = queueOffset; ;) {
      const read = await store.logical.read({ name, queueOffset: from, maxCount: 1, maxBytes: 1 })
      const [message] = read.messages
      if (message !== undefined) return recordOffset(message.record, 0)
      if (read.nextQueueOffset <= from) return Infinity
      from = read.nextQueueOffset
    }
  }

  #absenceOf(reader: TopicGroup): Absence | undefined {
    const absentee = this.#absenteeOf(reader)
    return absentee && this.absences.absenceOf(absentee)
  }

  /** Undefined if the group is connected, or has nothing to consume. */
  #absenteeOf(reader: TopicGroup): Absentee | undefined {
    const { store, progress } = this.#deps
    const { topic, group } = reader
    if (progress.isConnected(reader)) return undefined
    const queues = (isLightQueue(topic) ? [0] : store.queueIds(topic)).map((queueId) => {
      const queue = { topic, group, queueId }
      const next = progress.nextOf(queue, 'replicated')
      const { min, max } = store.queue(topic, queueId)
      return { next, isBehind: Math.max(min, next) < max || progress.hasUnacknowledged(queue) }
    })
    if (!queues.some(({ isBehind }) => isBehind)) return undefined
    return { topic, group, mark: sumOf(queues, ({ next }) => (next === Infinity ? 0 : next)) }
  }

  async *#absentees(): AsyncGenerator<Absentee> {
    const { store, topics, progress, clock } = this.#deps
    const spend = workMeter(clock)
    const readersOf = progress.allReaders()
    // A reader can leave a topic before its first message.
    for (const topic of new Set([...store.topics(), ...Array.from(topics.all(), ({ topicName }) => topicName)])) {
      const members = progress.membersOf(topic)
      for (const group of this.#withOwnHolds(topic, readersOf(topic), members)) {
        const absentee = this.#absenteeOf({ topic, group })
        if (absentee !== undefined) yield absentee
        await spend(3 + store.queueIds(topic).length)
      }
      for (const member of members) {
        if (!member.isConnected) yield { topic, ...member }
        await spend(3)
      }
      await spend(2)
    }
    for await (const reader of this.#lightQueueReaders(spend)) {
      const absentee = this.#absenteeOf(reader)
      if (absentee !== undefined) yield absentee
    }
  }
}
