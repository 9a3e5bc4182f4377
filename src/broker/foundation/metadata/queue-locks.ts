/**
 * Queue locks for ordered consumption (RocketMQ RebalanceLockManager). The holder is replicated. The leader watches its
 * lease (`consume/locks.ts`), and releases the lock through the log when that expires.
 */
import { assert } from '../../../lib/assert.ts'
import { command, commandGrowth, commandHandlers, defineCommands } from '../common/commands.ts'
import { arrayOf, isString } from '../../../lib/guards.ts'
import type { TableProposals, ReplicatedTable } from '../common/ports.ts'
import { sumOf, type TableBudget, textBytes } from '../common/budgets.ts'
import { keyPart, keyParts, RowTable } from './table-rows.ts'

export interface LockedQueue {
  readonly topic: string
  readonly queueId: number
}

export interface QueueLocksDeps {
  /** Never forwards to another node, because grants depend on this node's view of the leases. */
  readonly proposals: TableProposals
}

/** What this node knows about the lease of a lock in its current term. A lock that is granted again gets a new one. */
export interface LockLease {
  /** The key of the lock's row. */
  readonly key: string
  /**
   * `inherited`: the lock predates this node's term, and has not been renewed since. `replaced`: the lease has expired,
   * and a new lock has been proposed. The old lock must then not be released, because the release would follow the new
   * lock in the log.
   */
  state: 'inherited' | 'renewed' | 'expired' | 'replaced'
}

const TABLE = 'queueLocks'
/** The memory of a lock's lease and index entries. */
const LOCK_BYTES = 200

const withQueues = command({ group: isString, clientId: isString, queues: arrayOf(isString) }).from(
  (group: string, clientId: string, queues: readonly LockedQueue[]) => ({
    group,
    clientId,
    queues: queues.map(({ topic, queueId }) => `${topic}@${queueId}`),
  }),
)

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
      lock: ({ group, clientId, queues }) => ({
        queueLocks: sumOf(queues, (queue) => this.stored.growth(`${group}@${queue}`, clientId)),
      }),
    }),
  }
  readonly #byGroup = this.stored.indexBy(keyPart(0), 'group')
  readonly #byTopic = this.stored.indexBy(keyPart(1), 'topic')
  readonly #leases = new Map<string, LockLease>()
  /** Called when a lock is granted. */
  onLocked: () => void = () => {}
  /** Locks whose command is in flight. They are not granted to another client in the meantime. */
  readonly #acquiring = new Set<string>()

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

  get isEmpty(): boolean {
    return this.stored.size === 0
  }

  leases(): Iterable<LockLease> {
    return this.#leases.values()
  }

  leaseOf(group: string, queue: LockedQueue): LockLease | undefined {
    return this.#leases.get(keyOf(group, queue))
  }

  /** The client that holds the lock, unless its lease has expired. */
  holderOf(group: string, queue: LockedQueue): string | undefined {
    return this.#liveHolder(keyOf(group, queue))
  }

  isHeldBy(group: string, clientId: string, queue: LockedQueue): boolean {
    const key = keyOf(group, queue)
    return this.#liveHolder(key) === clientId && !this.#acquiring.has(key)
  }

  /** Acquires those of the locks that are free. Rejects like `TableProposals.command`. */
  async acquire(group: string, clientId: string, queues: readonly LockedQueue[], owner: string): Promise<void> {
    const wanted = queues.filter((queue) => {
      const key = keyOf(group, queue)
      return this.#liveHolder(key) === undefined && !this.#acquiring.has(key)
    })
    if (wanted.length === 0) return
    for (const queue of wanted) {
      this.#acquiring.add(keyOf(group, queue))
      const lease = this.leaseOf(group, queue)
      if (lease !== undefined) lease.state = 'replaced'
    }
    try {
      await this.#deps.proposals.commandWithRecords({ owner, ...lockCommands.lock(group, clientId, wanted) }, [])
    } finally {
      for (const queue of wanted) this.#acquiring.delete(keyOf(group, queue))
    }
  }

  /**
   * Marks every lease as `inherited`. What this node observed as a leader is outdated, because clients may have renewed
   * their leases with another leader since.
   */
  resetLeases(): void {
    this.#leases.clear()
    for (const key of this.stored.keys()) this.#leases.set(key, { key, state: 'inherited' })
  }

  async unlock(group: string, clientId: string, queues: readonly LockedQueue[], owner?: string): Promise<void> {
    const held = queues.filter((queue) => this.stored.get(keyOf(group, queue)) === clientId)
    if (held.length === 0) return
    await this.#deps.proposals.commandWithRecords({ owner, ...lockCommands.unlock(group, clientId, held) }, [])
  }

  /** Releases the locks with these row keys, regardless of which clients own them. */
  async revoke(...keys: readonly string[]): Promise<void> {
    const byHolder = new Map<string, { group: string; clientId: string; queues: LockedQueue[] }>()
    for (const key of keys) {
      const [group = '', topic = '', queueId] = key.split('@')
      const clientId = this.stored.get(key) ?? ''
      const held = byHolder.getOrInsertComputed(`${group}@${clientId}`, () => ({ group, clientId, queues: [] }))
      held.queues.push({ topic, queueId: Number(queueId) })
    }
    await Promise.all([...byHolder.values()].map(({ group, clientId, queues }) => this.unlock(group, clientId, queues)))
  }

  /**
   * Whether the group consumes in order, meaning that a member holds a live lock acquired or renewed on this leader.
   * Locks inherited at the election do not count, because their holders may be long gone.
   */
  isGroupLocked(group: string): boolean {
    for (const key of this.#byGroup.values(group)) {
      if (this.#leases.get(key)?.state === 'renewed') return true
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
    lock: ({ group, clientId, queues }) => {
      for (const queue of queues) {
        const key = `${group}@${queue}`
        this.stored.set(key, clientId)
        this.#leases.set(key, { key, state: 'renewed' })
      }
      this.onLocked()
    },
    unlock: ({ group, clientId, queues }) =>
      this.#forget(queues.map((queue) => `${group}@${queue}`).filter((key) => this.stored.get(key) === clientId)),
  })

  override load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    super.load(rows)
    this.resetLeases()
  }

  #keysOf({ topic, queueId }: LockedQueue): string[] {
    return this.#byTopic.get(topic).filter((key) => key.endsWith(`@${queueId}`))
  }

  #forget(keys: readonly string[]): void {
    for (const key of keys) {
      this.stored.delete(key)
      this.#leases.delete(key)
    }
  }

  /** The client that holds the lock, unless its lease has expired. */
  #liveHolder(key: string): string | undefined {
    const state = this.#leases.get(key)?.state
    return state === 'inherited' || state === 'renewed' ? this.stored.get(key) : undefined
  }
}

function keyOf(group: string, { topic, queueId }: LockedQueue): string {
  return `${group}@${topic}@${queueId}`
}
