/** Sets, deletes and lists quotas. */
import { DEFAULT_QUOTA, QUOTA_LIMITS } from '../../../domain/quota.ts'
import { groupNameError, topicNameError } from '../../../message/topic-name.ts'
import type { QuotaHandlers } from './operations.ts'
import type { QuotaChange } from './shapes.ts'
import type { Cluster } from '../cluster/cluster.ts'
import { brokerError } from '../common/errors.ts'
import { chargedTo, type Proposals } from '../common/ports.ts'
import { ownerOf } from '../limits/owner.ts'
import type { Leadership } from '../replication/leadership.ts'
import { quotaCommands, type QuotaTable } from './quota-table.ts'

export interface QuotaHandlersDeps {
  readonly quotas: Pick<QuotaTable, 'page'>
  readonly cluster: Pick<Cluster, 'propagation'>
  readonly proposals: Pick<Proposals, 'command'>
  readonly leadership: Pick<Leadership, 'readBarrier'>
}

const PAGE_ROWS = 2_000

export function quotaHandlers({ quotas, cluster, proposals, leadership }: QuotaHandlersDeps) {
  return {
    async setQuota(change, context) {
      const problem = problemOf(change)
      if (problem !== undefined) throw brokerError('BROKER_INVALID_PARAMETER', problem)
      await proposals.command(chargedTo(ownerOf(context), quotaCommands.set(change)))
      return cluster.propagation(context)
    },

    async deleteQuota(entity, context) {
      const existed = await proposals.command(quotaCommands.delete(entity))
      return { existed, ...(await cluster.propagation(context)) }
    },

    async listQuotas({ after = '' }) {
      await leadership.readBarrier()
      return quotas.page(after, PAGE_ROWS)
    },
  } satisfies Partial<QuotaHandlers>
}

function problemOf(change: QuotaChange): string | undefined {
  const { type, name, connections } = change
  if (QUOTA_LIMITS.every((limit) => change[limit] === undefined)) {
    return `a quota needs at least one of ${QUOTA_LIMITS.join(', ')}`
  }
  if (type === 'group' && connections !== undefined) {
    return 'a consumer group has no connection quota; set one on its user'
  }
  if (name === DEFAULT_QUOTA) return undefined
  if (type !== 'user') return type === 'topic' ? topicNameError(name) : groupNameError(name)
  return /^\P{Cc}+$/u.test(name) ? undefined : `invalid user name ${JSON.stringify(name)}`
}
