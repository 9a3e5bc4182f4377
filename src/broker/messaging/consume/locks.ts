/** Queue locks for ordered consumption (RocketMQ AdminBrokerProcessor.lockBatchMQ). */
import { errorCode } from '../../../lib/errors.ts'
import { groupNameError } from '../../../message/topic-name.ts'
import type { QueueRef } from '../../foundation/api/shapes.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { LeaseWatcher } from '../../foundation/leases/lease-watcher.ts'
import type { LockedQueue, LockLease } from '../../foundation/metadata/queue-locks.ts'
import { consumableTopic } from '../../foundation/metadata/topics.ts'
import type { Task } from '../../foundation/tasks/task.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'
import type { InTerm, Leading } from '../../foundation/tasks/terms.ts'
import type { ConsumeHandlers } from './operations.ts'

/** RocketMQ rocketmq.broker.rebalance.lockMaxLiveTime. */
const LEASE_MS = 60_000
const CHECK_PERIOD_MS = 1_000
const RELEASES_PER_CHECK = 1_000

/**
 * Grants and renews locks on the leader. It releases expired ones through the log, so that the next leader does not
 * revive them.
 */
export class LockLeases {
  readonly #deps: InTerm<Foundation>
  readonly #watcher: LeaseWatcher<LockLease>
  readonly #release: Task

  constructor(deps: InTerm<Foundation>) {
    const { locks } = deps
    this.#deps = deps
    this.#release = deps.tasks.define({ name: 'queue-lock-expiry' })
    this.#watcher = new LeaseWatcher(deps, {
      name: 'queueLock',
      idOf: ({ key }) => key,
      periodMs: CHECK_PERIOD_MS,
      peers: () => locks.leases(),
      timeoutMs: () => LEASE_MS,
      checked: (expired) => this.#releaseExpired(expired),
    })
    locks.resetLeases()
    // Only the leader of a group that has locks needs a timer.
    locks.onLocked = () => this.#watcher.start()
    if (!locks.isEmpty) this.#watcher.start()
    deps.term.onEnd(() => {
      locks.onLocked = () => {}
      this.#watcher.stop()
    })
  }

  /** Acquires or renews locks and resolves with the queues that the client holds. Rejects like `Proposals.command`. */
  async lock<Queue extends LockedQueue>(
    group: string,
    clientId: string,
    queues: readonly Queue[],
    owner: string,
  ): Promise<Queue[]> {
    const { locks, term } = this.#deps
    const held = (): Queue[] => queues.filter((queue) => locks.isHeldBy(group, clientId, queue))
    const renew = (): Promise<unknown> => Promise.all(held().map(async (queue) => this.#renew(group, queue)))
    for (const queue of queues) this.#expireIfDue(locks.leaseOf(group, queue))
    const acquiring = locks.acquire(group, clientId, queues, owner).catch((error: unknown) => {
      // If only the new locks exceed the budget, the renewed ones are returned, because an error makes a client give up
      // all queues.
      if (errorCode(error) !== 'BROKER_LIMIT_EXCEEDED' || held().length === 0) throw error
    })
    await Promise.all([renew(), acquiring])
    // Only what is renewed here is reported, and an unlock may be applied during each wait.
    const renewed = held()
    await renew()
    term.check()
    return renewed.filter((queue) => locks.isHeldBy(group, clientId, queue))
  }

  #renew(group: string, queue: LockedQueue): Promise<void> | undefined {
    const lease = this.#deps.locks.leaseOf(group, queue)
    if (lease === undefined) return undefined
    lease.state = 'renewed'
    return this.#watcher.renew(lease)
  }

  #expireIfDue(lease: LockLease | undefined): void {
    if (lease !== undefined && lease.state !== 'replaced' && this.#watcher.silentMs(lease) > LEASE_MS) {
      lease.state = 'expired'
    }
  }

  #releaseExpired(leases: readonly LockLease[]): void {
    const keys: string[] = []
    for (const lease of leases) {
      this.#expireIfDue(lease)
      if (lease.state === 'expired' && keys.push(lease.key) >= RELEASES_PER_CHECK) break
    }
    if (keys.length > 0 && !this.#release.isRunning()) {
      void this.#release.attempt(() => this.#deps.locks.revoke(...keys))
    }
  }
}

export interface QueueLockDeps extends Foundation {
  readonly lockLeases: Leading<LockLeases>
}

export function queueLockHandlers({
  topics,
  locks,
  lockLeases,
  leadership,
}: QueueLockDeps): Pick<ConsumeHandlers, 'lockQueues' | 'unlockQueues'> {
  return {
    async lockQueues({ group, clientId, queues }, context) {
      const problem = groupNameError(group)
      if (problem !== undefined) throw brokerError('BROKER_INVALID_PARAMETER', problem)
      // A renewal usually writes no log entry, so leadership must be confirmed.
      await leadership.readBarrier()
      // Locks on queues that do not exist would let a client grow the table without bound.
      return lockLeases.require().lock(group, clientId, queues.filter(exists), ownerOf(context))
    },

    async unlockQueues({ group, clientId, queues }, context) {
      await locks.unlock(group, clientId, queues, ownerOf(context))
    },
  }

  function exists({ topic, queueId }: QueueRef): boolean {
    const config = consumableTopic(topics, topic)
    return config !== undefined && queueId >= 0 && queueId < Math.max(config.readQueueNums, config.writeQueueNums)
  }
}
