/**
 * Queue locks for ordered consumption (RocketMQ RebalanceLockManager). The holder is replicated, but the lease is
 * local: a lock expires 60 s after its last renewal. A new leader restarts every lease, so a queue never has two
 * holders across a failover.
 */
import { assert } from '../../../lib/assert.ts'
import type { Clock } from '../../../lib/clock.ts'
import { command, commandGrowth, commandHandlers, defineCommands } from '../common/commands.ts'
import { arrayOf, isString } from '../../../lib/guards.ts'
import type { Proposals, ReplicatedTable } from '../common/ports.ts'
import { sumOf, type TableBudget, textBytes } from '../common/budgets.ts'
import { errorCode } from '../../../lib/errors.ts'
import { keyPart, keyParts, RowTable } from './table-rows.ts'

export interface LockedQueue {
  readonly topic: string
  readonly queueId: number
}

export interface QueueLocksDeps {
  /** Never forwards to another node, because grants depend on this node's view of the leases. */
  readonly proposals: Pick<Proposals, 'commandWithRecords'>
  readonly clock: Clock
  /** RocketMQ rocketmq.broker.rebalance.lockMaxLiveTime, 60,000. */
  readonly leaseMs: number
}

const TABLE = 'queueLocks'
/** The memory of a lock's renewal time and index entries. */
const LOCK_BYTES = 200

const withQueues = command<[group: string, clientId: string, queues: readonly string[]]>(
  isString,
  isString,
  arrayOf(isString),
).from((group: string, clientId: string, queues: readonly LockedQueue[]) => [
  group,
  clientId,
  queues.map(({ topic, queueId }) => `${topic}@${queueId}`),
])

export const lockCommands = defineCommands(TABLE, {
  /** Grants the locks to the client. */
  lock: withQueues,
  /** Releases those of the locks that the client holds. */
  unlock: withQueues,
})

export class QueueLocks extends RowTable<string> implements ReplicatedTable {
  readonly name = TABLE
  readonly #deps: QueueLocksDeps
  readonly budget: TableBudget = {
    parts: [this.stored],
    growth: commandGrowth(lockCommands, {
      lock: ([group, clientId, queues]) => ({
        queueLocks: sumOf(queues, (queue) => this.stored.growth(`${group}@${queue}`, clientId)),
      }),
    }),
  }
  readonly #byGroup = this.stored.indexBy(keyPart(0), 'group')
  readonly #byTopic = this.stored.indexBy(keyPart(1), 'topic')
  /** Monotonic time of each lock's last renewal in this term. Other leases count from `#electedMs`. */
  readonly #renewed = new Map<string, number>()
  #electedMs = 0
  #term = -1
  /** Locks whose command is in flight. They are not granted to another client in the meantime. */
  readonly #acquiring = new Map<string, string>()

  constructor(deps: QueueLocksDeps) {
    // `group@topic@queueId` → clientId.
    super(
      { name: 'queueLocks', bytes: (clientId) => LOCK_BYTES + textBytes(clientId) },
      {
        decode: (value) => {
          assert(typeof value === 'string', 'lock row must be a client id')
          return value
        },
      },
    )
    this.#deps = deps
    this.stored.drop = (key) => this.#forget([key])
  }

  /** Acquires or renews locks and resolves with the queues that the client holds. Rejects like `Proposals.command`. */
  async lock<Queue extends LockedQueue>(
    group: string,
    clientId: string,
    queues: readonly Queue[],
    owner: string,
  ): Promise<Queue[]> {
    const held: Queue[] = []
    const wanted: Queue[] = []
    for (const queue of queues) {
      const key = keyOf(group, queue)
      const acquirer = this.#acquiring.get(key)
      const holder = this.#liveHolder(key)
      if (holder === clientId && acquirer === undefined) {
        this.#renewed.set(key, this.#deps.clock.monotonicMs())
        held.push(queue)
      } else if (holder === undefined && acquirer === undefined) wanted.push(queue)
    }
    if (wanted.length === 0) return held
    for (const queue of wanted) this.#acquiring.set(keyOf(group, queue), clientId)
    try {
      await this.#deps.proposals.commandWithRecords({ owner, ...lockCommands.lock(group, clientId, wanted) }, [])
    } catch (error) {
      // If only the new locks exceed the budget, the renewed ones are returned, because an error makes a client give up all
      // queues.
      if (errorCode(error) !== 'BROKER_LIMIT_EXCEEDED' || held.length === 0) throw error
      return held
    } finally {
      for (const queue of wanted) this.#acquiring.delete(keyOf(group, queue))
    }
    // Check again: an unlock, or another leader's lock, may have been applied during the wait.
    return [...held, ...wanted].filter((queue) => this.stored.get(keyOf(group, queue)) === clientId)
  }

  /** Restarts every lease when this node becomes leader, since it does not know when they were last renewed. */
  elected(term: number): void {
    if (term === this.#term) return
    this.#term = term
    this.#electedMs = this.#deps.clock.monotonicMs()
    this.#renewed.clear()
  }

  async unlock(group: string, clientId: string, queues: readonly LockedQueue[], owner?: string): Promise<void> {
    const held = queues.filter((queue) => this.stored.get(keyOf(group, queue)) === clientId)
    if (held.length === 0) return
    await this.#deps.proposals.commandWithRecords({ owner, ...lockCommands.unlock(group, clientId, held) }, [])
  }

  /** Releases the lock with this row key, whoever holds it. */
  async revoke(key: string): Promise<void> {
    const [group = '', topic = '', queueId] = key.split('@')
    await this.unlock(group, this.stored.get(key) ?? '', [{ topic, queueId: Number(queueId) }])
  }

  /**
   * Whether the group consumes in order, meaning that a member holds a live lock acquired or renewed on this leader.
   * Locks inherited at the election do not count, because their holders may be long gone.
   */
  isGroupLocked(group: string): boolean {
    for (const key of this.#byGroup.values(group)) {
      if (this.#renewed.has(key) && this.#liveHolder(key) !== undefined) return true
    }
    return false
  }

  /** The live locks on a queue, with their row keys. */
  ofQueue(queue: LockedQueue): { readonly key: string; readonly group: string; readonly clientId: string }[] {
    return this.#keysOf(queue).flatMap((key) => {
      const clientId = this.#liveHolder(key)
      return clientId === undefined ? [] : [{ key, group: keyParts(key)[0], clientId }]
    })
  }

  /** Called while applying an entry that moves the queue to or from another broker group. */
  forgetQueue(queue: LockedQueue): void {
    this.#forget(this.#keysOf(queue))
  }

  /** Called while applying the entry that deletes the group. */
  forgetGroup(group: string): void {
    this.#forget(this.#byGroup.get(group))
  }

  /** Called while applying the entry that deletes the topic. A recreated topic has different queues. */
  forgetTopic(topic: string): void {
    this.#forget(this.#byTopic.get(topic))
  }

  readonly apply = commandHandlers(lockCommands, {
    lock: ([group, clientId, queues]) => {
      for (const queue of queues) {
        const key = `${group}@${queue}`
        this.stored.set(key, clientId)
        this.#renewed.set(key, this.#deps.clock.monotonicMs())
      }
    },
    unlock: ([group, clientId, queues]) =>
      this.#forget(queues.map((queue) => `${group}@${queue}`).filter((key) => this.stored.get(key) === clientId)),
  })

  override load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    super.load(rows)
    this.#renewed.clear()
  }

  #keysOf({ topic, queueId }: LockedQueue): string[] {
    return this.#byTopic.get(topic).filter((key) => key.endsWith(`@${queueId}`))
  }

  #forget(keys: readonly string[]): void {
    for (const key of keys) {
      this.stored.delete(key)
      this.#renewed.delete(key)
    }
  }

  /** The client that holds the lock, unless its lease has expired. */
  #liveHolder(key: string): string | undefined {
    const holder = this.stored.get(key)
    if (holder === undefined) return undefined
    const sinceMs = Math.max(this.#renewed.get(key) ?? 0, this.#electedMs)
    return this.#deps.clock.monotonicMs() - sinceMs > this.#deps.leaseMs ? undefined : holder
  }
}

function keyOf(group: string, { topic, queueId }: LockedQueue): string {
  return `${group}@${topic}@${queueId}`
}
