/**
 * On the leader of the metadata group: finishes the deletions that a group has missed or an election has interrupted,
 * and finds new homes for the queues of groups that are draining or removed.
 */
import type { Alarm } from '../../../lib/alarm.ts'
import { keyParts } from '../../foundation/metadata/table-rows.ts'
import { staticTopicCommands as commands, TARGETS_PER_ENTRY } from './static-topics.ts'
import type { PeriodicTask } from '../../foundation/tasks/tasks.ts'
import type { Task } from '../../foundation/tasks/task.ts'
import type { InTerm } from '../../foundation/tasks/terms.ts'
import { type DefinitionsDeps, finishDeletion, homeChooser } from './definitions.ts'

const PLAN_PERIOD_MS = 1_000
const DELETION_PERIOD_MS = 5_000

export class Caretaker {
  readonly #deps: InTerm<DefinitionsDeps>
  readonly #deletion: PeriodicTask
  readonly #evacuation: Task
  readonly #alarm: Alarm

  constructor(deps: InTerm<DefinitionsDeps>) {
    this.#deps = deps
    const spec = { name: 'static-topic-deletion', periodMs: DELETION_PERIOD_MS, startsStopped: true }
    this.#deletion = deps.tasks.every({ ...spec, isDue: () => deps.cluster.isMetadataGroup }, async () => {
      // Stop at the first deletion that cannot finish. The group that did not respond would make each of the others
      // wait for a timeout too.
      for (const topic of deps.staticTopics.deleted()) if (!(await finishDeletion(deps, topic))) return
    })
    this.#evacuation = deps.tasks.define({ name: 'static-queue-evacuation' })
    this.#alarm = deps.term.alarm(() => void this.#evacuateAll())
    this.wake()
  }

  /** Called when static topics or broker groups have changed. */
  wake(): void {
    if (this.#deps.staticTopics.deleted().length > 0) this.#deletion.start()
    else this.#deletion.stop()
    this.#alarm.fireBy(this.#deps.clock.monotonicMs())
  }

  async #evacuateAll(): Promise<void> {
    const { staticTopics, brokerGroups, cluster, clock } = this.#deps
    const leaving = brokerGroups.namesIn('draining', 'removed')
    const hasQueues = (name: string): boolean => staticTopics.byHome.count(name) + staticTopics.byTarget.count(name) > 0
    if (!leaving.some(hasQueues)) return this.#evacuation.succeeded()
    // Keep polling, because no row changes to wake this task when a round fails or when this group becomes the metadata
    // group.
    this.#alarm.fireBy(clock.monotonicMs() + PLAN_PERIOD_MS)
    await this.#evacuation.attempt(async () => {
      if (cluster.isMetadataGroup) for (const name of leaving) await this.#evacuate(name)
    })
  }

  async #evacuate(name: string): Promise<void> {
    const { staticTopics, brokerGroups, proposals } = this.#deps
    const active = brokerGroups.namesIn('active')
    if (active.length === 0) return
    const isRemoved = brokerGroups.get(name)?.state === 'removed'
    const keys = [
      ...(isRemoved ? staticTopics.byHome : staticTopics.settledByHome).get(name),
      ...staticTopics.byTarget.get(name),
    ]
    const choosers = new Map<string, () => string>()
    const planned = keys.slice(0, TARGETS_PER_ENTRY).flatMap((key) => {
      const [topic] = keyParts(key)
      const queue = staticTopics.queue(key, staticTopics.live(topic)?.id)
      if (queue === undefined) return []
      const choose = choosers.getOrInsertComputed(topic, () => homeChooser(staticTopics, topic, active))
      // Prefer the current home, and then the target of the interrupted move, which may already have the queue.
      const to = [queue.home, queue.target].find((group) => active.includes(group)) ?? choose()
      return { key, queue, to, isLost: isRemoved && queue.home === name }
    })
    const lost = planned
      .filter(({ isLost }) => isLost)
      .map(({ key, queue, to }) => [key, queue.id, queue.generation, to] as const)
    const moved = planned.filter(({ isLost }) => !isLost).map(({ key, queue, to }) => [key, queue.id, to] as const)
    if (lost.length > 0) await proposals.command(commands.recover(lost))
    if (moved.length > 0) await proposals.command(commands.target(moved))
  }
}
