/**
 * Which client consumes a queue in order (RocketMQ RebalanceLockManager). Who holds a lock is replicated; until when is
 * not: a lock lasts 60 s from its last renewal here, and a new leader lets every lock it finds begin anew when it is elected,
 * so that no queue has two holders across a failover.
 *
 * | op | arguments | effect |
 * | --- | --- | --- |
 * | `lock` | group, clientId, list of `topic@queueId` | the client holds them |
 * | `unlock` | group, clientId, list of `topic@queueId` | those that the client holds are free |
 */
import { assert } from '../../lib/assert.ts'
import type { Clock } from '../../lib/clock.ts'
import type { Command, Proposals, ReplicatedTable } from '../common/ports.ts'
import { TableRows, unknownOperation } from './table-rows.ts'

export interface LockedQueue {
  readonly topic: string
  readonly queueId: number
}

export interface QueueLocksDeps {
  /** Proposes here or not at all: what is granted is decided by this node's own view of the leases. */
  readonly proposals: Pick<Proposals, 'commandWithRecords'>
  readonly clock: Clock
  /** RocketMQ rocketmq.broker.rebalance.lockMaxLiveTime, 60,000. */
  readonly leaseMs: number
}

type LockOp = 'lock' | 'unlock'

const TABLE = 'queueLocks'

export class QueueLocks implements ReplicatedTable {
  readonly name = TABLE
  readonly #deps: QueueLocksDeps
  /** `group@topic@queueId` → clientId. */
  readonly #rows = new TableRows<string>()
  /** When each lock was last renewed since the election, monotonic. A lock without an entry counts from `#electedMs`. */
  readonly #renewed = new Map<string, number>()
  #electedMs = 0
  #term = -1
  /** Locks whose command is in flight: nobody else gets them meanwhile. */
  readonly #taking = new Map<string, string>()

  constructor(deps: QueueLocksDeps) {
    this.#deps = deps
  }

  /** Locks or renews; resolves with those that the client holds then. Rejects as `Proposals.command` does. */
  async lock<Queue extends LockedQueue>(group: string, clientId: string, queues: readonly Queue[]): Promise<Queue[]> {
    const held: Queue[] = []
    const wanted: Queue[] = []
    for (const queue of queues) {
      const key = keyOf(group, queue)
      const taker = this.#taking.get(key)
      const holder = this.#liveHolder(key)
      if (holder === clientId && taker === undefined) {
        this.#renewed.set(key, this.#deps.clock.monotonicMs())
        held.push(queue)
      } else if (holder === undefined && taker === undefined) wanted.push(queue)
    }
    if (wanted.length === 0) return held
    for (const queue of wanted) this.#taking.set(keyOf(group, queue), clientId)
    try {
      await this.#deps.proposals.commandWithRecords(command('lock', group, clientId, wanted), [])
    } finally {
      for (const queue of wanted) this.#taking.delete(keyOf(group, queue))
    }
    // Checked again: while this waited, an unlock or another leader's lock may have been applied behind it.
    return [...held, ...wanted].filter((queue) => this.#rows.get(keyOf(group, queue)) === clientId)
  }

  /** This node leads in `term`: every lock begins anew, as it does not know when the last leader renewed it. */
  elected(term: number): void {
    if (term === this.#term) return
    this.#term = term
    this.#electedMs = this.#deps.clock.monotonicMs()
    this.#renewed.clear()
  }

  async unlock(group: string, clientId: string, queues: readonly LockedQueue[]): Promise<void> {
    const held = queues.filter((queue) => this.#rows.get(keyOf(group, queue)) === clientId)
    if (held.length === 0) return
    await this.#deps.proposals.commandWithRecords(command('unlock', group, clientId, held), [])
  }

  /**
   * Whether the group consumes in order: a member of it has asked this leader for a lock, and that is alive. What was held when
   * the leader was elected tells nothing, as whoever had it may be long gone.
   */
  isGroupLocked(group: string): boolean {
    const prefix = `${group}@`
    for (const key of this.#renewed.keys()) {
      if (key.startsWith(prefix) && this.#liveHolder(key) !== undefined) return true
    }
    return false
  }

  /** As part of the entry that deletes the group. */
  forgetGroup(group: string): void {
    this.#forget((of) => of === group)
  }

  /** As part of the entry that deletes the topic: one of that name that is made anew has other queues. */
  forgetTopic(topic: string): void {
    this.#forget((_group, of) => of === topic)
  }

  apply(op: string, args: readonly unknown[]): undefined {
    const [group, clientId, queues] = args
    assert(typeof group === 'string' && typeof clientId === 'string', 'a lock names group and client')
    assert(Array.isArray(queues), 'a lock lists its queues')
    for (const queue of queues as unknown[]) {
      const key = `${group}@${String(queue)}`
      switch (op) {
        case 'lock':
          this.#rows.set(key, clientId)
          this.#renewed.set(key, this.#deps.clock.monotonicMs())
          break
        case 'unlock':
          if (this.#rows.get(key) === clientId) {
            this.#rows.delete(key)
            this.#renewed.delete(key)
          }
          break
        default:
          return unknownOperation(TABLE, op)
      }
    }
    return undefined
  }

  takeChanges(): ReadonlyMap<string, unknown> {
    return this.#rows.takeChanges((clientId) => clientId)
  }

  rows(): Iterable<readonly [key: string, value: unknown]> {
    return this.#rows.sorted((clientId) => clientId)
  }

  load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    this.#rows.load(rows, (value) => {
      assert(typeof value === 'string', 'a lock row is a client id')
      return value
    })
    this.#renewed.clear()
  }

  #forget(is: (group: string, topic: string) => boolean): void {
    for (const key of this.#rows.keys()) {
      const [group = '', topic = ''] = key.split('@')
      if (!is(group, topic)) continue
      this.#rows.delete(key)
      this.#renewed.delete(key)
    }
  }

  /** The client whose lock is not over. */
  #liveHolder(key: string): string | undefined {
    const holder = this.#rows.get(key)
    if (holder === undefined) return undefined
    const sinceMs = Math.max(this.#renewed.get(key) ?? 0, this.#electedMs)
    return this.#deps.clock.monotonicMs() - sinceMs > this.#deps.leaseMs ? undefined : holder
  }
}

function command(op: LockOp, group: string, clientId: string, queues: readonly LockedQueue[]): Command {
  return { table: TABLE, op, args: [group, clientId, queues.map(({ topic, queueId }) => `${topic}@${queueId}`)] }
}

function keyOf(group: string, { topic, queueId }: LockedQueue): string {
  return `${group}@${topic}@${queueId}`
}
