/**
 * On the leader, makes this group's part of each static topic follow the cluster-wide table. It looks at the rows that
 * have changed, and runs at most one step at a time for each topic and queue.
 */

import type { Alarm } from '../../../lib/alarm.ts'
import { errorMessage } from '../../../lib/errors.ts'
import { MoveTurns } from './turns.ts'
import { keyParts } from '../../foundation/metadata/table-rows.ts'
import { HERE, type Holding, queueHomeCommands, type StaticTopicBase } from './queue-homes.ts'
import { QueueMove } from './mover.ts'
import { staticTopicOperations } from './operations.ts'
import { keyOfQueue, type StaticQueue } from './static-topics.ts'
import type { Queue } from '../../foundation/replication/queue-copier.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { Command } from '../../foundation/common/ports.ts'
import type { Task } from '../../foundation/tasks/task.ts'
import type { InTerm } from '../../foundation/tasks/terms.ts'
import { deleteLocalTopic } from '../../management/admin/topics.ts'
import { BROKER_OWNER } from '../../foundation/limits/owner.ts'
import { startOf } from '../../foundation/common/queue-commands.ts'

type Step = () => Promise<unknown>

const STEPS_MAX = 64
const KEYS_PER_TURN = 500
/**
 * Each move has one page in flight. The limit is per target, so that a group that is down delays only the moves to
 * itself.
 */
const MOVES_PER_TARGET = 2
const RETRY_MS = 500
/** A move that fails after it has sealed its queue has interrupted clients, so its pause doubles up to this. */
const RETRY_MAX_MS = 8_000

export class Reconciler {
  /** By the key of their queue. */
  readonly moves = new Map<string, QueueMove>()
  /** Why the last step of a topic or queue failed. */
  readonly problems = new Map<string, string>()
  readonly #deps: InTerm<StaticTopicBase>
  readonly #task: Task
  readonly #due = new Set<string>()
  readonly #running = new Map<string, Promise<void>>()
  /** When each failed step is repeated. */
  readonly #failed = new Map<string, number>()
  readonly #pausesMs = new Map<string, number>()
  readonly #waiting = new MoveTurns()
  /** The topics whose routes may have changed. */
  readonly #unregistered = new Set<string>()
  readonly #alarm: Alarm
  readonly #retryAlarm: Alarm

  constructor(deps: InTerm<StaticTopicBase>) {
    this.#deps = deps
    this.#task = deps.tasks.define({ name: 'static-topics' })
    this.#alarm = deps.term.alarm(() => this.#run())
    this.#retryAlarm = deps.term.alarm(() => this.#retry())
    this.#mark(this.#allKeys())
  }

  /** `keys` is undefined if any row may have changed. */
  definitionsChanged(keys: readonly string[] = this.#allKeys()): void {
    // A new target, or the cancellation of a move, does not wait for the pause after a failure.
    for (const key of keys) this.#failed.delete(key)
    this.#changed(keys)
  }

  groupsChanged(): void {
    this.#mark(this.#deps.staticTopics.byHome.get(this.#deps.identity.brokerName))
  }

  async settleAll(): Promise<void> {
    for (const key of this.#allKeys()) if (!key.includes('@')) await this.settle(key)
  }

  /** Runs the steps of a topic now. Rejects if one fails. */
  async settle(topic: string): Promise<void> {
    for (;;) {
      this.#deps.term.check()
      const step = this.#running.has(topic) ? undefined : this.#topicStep(topic)
      const running = step === undefined ? this.#running.get(topic) : this.#start(topic, step)
      if (running === undefined) return
      await running
      const problem = this.problems.get(topic)
      if (problem !== undefined) throw brokerError('BROKER_REJECTED', problem)
    }
  }

  applied(command: Command): void {
    const changed = queueHomeCommands.set.argsOf(command) ?? queueHomeCommands.restart.argsOf(command)
    if (changed === undefined) return
    const { queueHomes, polls } = this.#deps
    const queue = 'start' in changed ? startOf(changed.start) : changed
    const { state } = queueHomes.holding(keyOfQueue(queue)) ?? {}
    // Wake the long polls of a queue that has left. Their clients repeat them, and the new requests are passed on to
    // its home.
    if (state === 'held' || state === 'gone') polls.wakeAll(queue.topic, state === 'held')
    if (state === 'held') this.#changed([keyOfQueue(queue)])
  }

  /** Deleting an ordinary topic may have made room for a static one. */
  topicDeleted(topic: string): void {
    if (this.#deps.staticTopics.get(topic) !== undefined) this.#mark([topic])
  }

  #allKeys(): string[] {
    return [...this.#deps.staticTopics.keys.slice(), ...this.#deps.queueHomes.keys()]
  }

  #changed(keys: readonly string[]): void {
    const topics = new Set(keys.map((key) => keyParts(key)[0]))
    for (const topic of topics) this.#unregistered.add(topic)
    this.#mark([...topics, ...keys])
  }

  #mark(keys: readonly string[]): void {
    for (const key of keys) this.#due.add(key)
    if (this.#due.size > 0) this.#runSoon()
  }

  #run(): void {
    let left = KEYS_PER_TURN
    for (const target of Array.from(this.#waiting.targets())) {
      // A queue whose move was cancelled while it waited starts no step, so the loop continues with the next one.
      while (this.#hasRoomFor(target) && left > 0) {
        const key = this.#waiting.take(target)
        if (key === undefined) break
        this.#visit(key, true)
        left--
      }
    }
    for (const key of this.#due) {
      // When a running step ends, it marks its key as due, which resumes this loop.
      if (this.#running.size >= STEPS_MAX) return
      if (left-- <= 0) break
      this.#due.delete(key)
      this.#visit(key, false)
    }
    if (left <= 0) this.#runSoon()
  }

  #runSoon(): void {
    this.#alarm.fireBy(this.#deps.clock.monotonicMs())
  }

  #isMoving(key: string): boolean {
    const { staticTopics, identity } = this.#deps
    const listed = staticTopics.queue(key, staticTopics.live(keyParts(key)[0])?.id)
    return listed?.home === identity.brokerName && listed.target !== ''
  }

  #hasRoomFor(target: string): boolean {
    return [...this.moves.values()].filter((move) => move.target === target).length < MOVES_PER_TARGET
  }

  #visit(key: string, hasTurn: boolean): void {
    if (this.#running.has(key)) return
    const [topic, queueId] = keyParts(key)
    const step = queueId === '' ? this.#topicStep(topic) : this.#queueStep({ topic, queueId: Number(queueId) }, hasTurn)
    if (step !== undefined) void this.#start(key, step)
    else if (!this.#failed.has(key)) this.#solved(key)
  }

  /** The problem of a queue stays while it is to move, because a step such as reopening it does not solve that. */
  #solved(key: string): void {
    if (this.#isMoving(key)) return
    this.#pausesMs.delete(key)
    this.problems.delete(key)
    this.#task.succeeded(key)
  }

  #start(key: string, step: Step): Promise<void> {
    const { queueHomes, clock } = this.#deps
    const failed = (error: unknown): void => {
      this.#task.failed(error, key)
      this.problems.set(key, errorMessage(error))
      const lastMs = queueHomes.holding(key)?.state === 'sealed' ? (this.#pausesMs.get(key) ?? 0) : 0
      const pauseMs = Math.min(RETRY_MAX_MS, 2 * lastMs || RETRY_MS)
      this.#pausesMs.set(key, pauseMs)
      this.#failed.set(key, clock.monotonicMs() + pauseMs)
      this.#retryAlarm.fireBy(clock.monotonicMs() + pauseMs)
    }
    const running = step()
      .then(() => this.#solved(key), failed)
      .finally(() => {
        this.#running.delete(key)
        this.#mark([key])
      })
    this.#running.set(key, running)
    return running
  }

  #retry(): void {
    for (const [key, dueMs] of this.#failed) {
      if (dueMs > this.#deps.clock.monotonicMs()) this.#retryAlarm.fireBy(dueMs)
      else if (this.#failed.delete(key)) this.#mark([key])
    }
  }

  #topicStep(topic: string): Step | undefined {
    const { staticTopics, queueHomes, topics, store, identity } = this.#deps
    const defined = staticTopics.get(topic)
    const adoption = queueHomes.adoption(topic)
    if (staticTopics.live(topic) === undefined) this.#unregistered.delete(topic)
    // A topic whose definition is missing is not deleted here. The definition may be missing only because a group with
    // outdated metadata has taken over as the metadata group.
    if (defined === undefined || defined.id < (adoption?.id ?? 0) || this.#failed.has(topic)) return undefined
    if (adoption !== undefined && (defined.isDeleted || defined.id > adoption.id)) {
      return () => deleteLocalTopic(this.#deps, topic, BROKER_OWNER)
    }
    if (defined.isDeleted) return undefined
    if (adoption?.version !== defined.version) {
      const hasMessages = (queueId: number): boolean => store.queue(topic, queueId).max > 0
      if (
        adoption === undefined &&
        defined.convertedIn !== identity.brokerName &&
        store.queueIds(topic).some(hasMessages)
      ) {
        const problem = `${identity.brokerName} has an ordinary topic ${topic} with messages; consume them, and delete it in that group only`
        return () => Promise.reject(brokerError('BROKER_ILLEGAL_OPERATION', problem))
      }
      return async () => {
        await this.#deps.recoveries.startAt(topic, defined.start)
        await this.#deps.proposals.command(queueHomeCommands.adopt({ topic: defined, self: identity.brokerName }))
        this.#changed([topic, ...staticTopics.keys.withPrefix(`${topic}@`)])
      }
    }
    if (!this.#unregistered.has(topic)) return undefined
    return async () => {
      this.#unregistered.delete(topic)
      await this.#deps.proposals.command(topics.commands.touch(topic)).catch((error: unknown) => {
        this.#unregistered.add(topic)
        throw error
      })
    }
  }

  #queueStep(queue: Queue, hasTurn: boolean): Step | undefined {
    const { staticTopics, queueHomes, brokerGroups, identity } = this.#deps
    const key = keyOfQueue(queue)
    const listed = staticTopics.queue(key, queueHomes.adoption(queue.topic)?.id)
    if (listed === undefined) return undefined
    const { id, home, target } = listed
    const isHome = home === identity.brokerName
    const holding = queueHomes.holding(key)
    const { state = isHome && listed.generation === 0 ? 'held' : 'gone', generation = 0, peer = '' } = holding ?? {}
    const set = (changed: Omit<Holding, 'id'>) => () =>
      this.#deps.proposals.command(queueHomeCommands.set(queue, { id, ...changed }))

    // The queue is sealed but no move is running, so the move has failed or the leader has changed. Reopen it at once,
    // without the retry delay.
    if (state === 'sealed') return set({ state: 'held', generation })
    if (this.#failed.has(key)) return undefined
    const isOutdated = generation < listed.generation || (generation === listed.generation && state !== 'held')
    if (isOutdated && isHome) return () => this.#takeOver(queue, listed, holding)
    if (isOutdated) return state === 'gone' ? undefined : () => this.#abandon(queue, listed, holding)
    if (state === 'released') {
      if (brokerGroups.get(peer)?.state === 'removed') return set({ state: 'held', generation: generation + 1 })
      return this.#move(key, new QueueMove(this.#deps, { id, generation, ...queue }, peer), (move) => move.resume())
    }
    if (state === 'incoming') return undefined
    if (generation > listed.generation) {
      const brokerName = state === 'held' ? identity.brokerName : peer
      return () =>
        this.#deps.cluster.call(staticTopicOperations.confirmQueueHome, { id, generation, brokerName, ...queue })
    }
    if (target === '' || brokerGroups.get(target)?.state !== 'active') return undefined
    if (queueHomes.placeOf(queue.topic, queue.queueId) !== HERE) return undefined
    if (!hasTurn || !this.#hasRoomFor(target)) {
      this.#waiting.add(target, this.#deps.owners.ownerOf('staticTopics', queue.topic), key)
      this.#runSoon()
      return undefined
    }
    const move = new QueueMove(this.#deps, { id, generation: generation + 1, ...queue }, target)
    return this.#move(key, move, () => move.run())
  }

  #move(key: string, move: QueueMove, run: (move: QueueMove) => Promise<void>): Step {
    return async () => {
      this.moves.set(key, move)
      try {
        await run(move)
      } finally {
        this.moves.delete(key)
      }
    }
  }

  /**
   * Starts serving a queue that the cluster-wide table assigns to this group without a completed move. Either its
   * previous home was removed, or this group has lost its rows. The queue starts empty unless this group has a copy.
   */
  async #takeOver(queue: Queue, { id, generation }: StaticQueue, holding: Holding | undefined): Promise<void> {
    const { queueCopier, recoveries, log } = this.#deps
    const held = { id, state: 'held', generation } as const
    const hasMessages = holding?.state === 'held' || holding?.state === 'released'
    const wasCopied = holding?.state === 'incoming' && holding.generation === generation
    if (hasMessages || wasCopied) return void (await this.#deps.proposals.command(queueHomeCommands.set(queue, held)))
    const start = recoveries.newBase()
    await queueCopier.exclusively(queue, () => this.#restart(queue, holding, start, held))
    log.error(
      queue,
      'a static queue continues empty, because its previous home was removed or this group was restored from an older backup',
    )
  }

  /**
   * Empties the local queue, or an unfinished copy of it, because the cluster-wide table has a later generation in
   * another group.
   */
  #abandon(queue: Queue, { id, generation, home }: StaticQueue, holding: Holding | undefined): Promise<void> {
    const { queueCopier, store } = this.#deps
    const end = store.queue(queue.topic, queue.queueId).max
    return queueCopier.exclusively(queue, () =>
      this.#restart(queue, holding, end, { id, state: 'gone', generation, peer: home }),
    )
  }

  /**
   * Empties the queue unless its row has changed. The barrier first applies any earlier step that timed out, which may
   * still open the queue.
   */
  async #restart(queue: Queue, expected: Holding | undefined, start: number, holding: Holding): Promise<void> {
    const { queueHomes } = this.#deps
    await this.#deps.proposals.command(queueHomeCommands.barrier())
    if (queueHomes.holding(keyOfQueue(queue)) === expected && queueHomes.adoption(queue.topic)?.id === holding.id) {
      await this.#deps.proposals.command(queueHomeCommands.restart(queue, start, holding))
    }
  }
}
