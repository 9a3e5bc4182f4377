/** Sets, deletes and lists quotas. */
import type { QuotaChange, QuotaEntity } from '../../../domain/contracts/quotas.ts'
import { DEFAULT_QUOTA, QUOTA_LIMITS } from '../../../domain/quota.ts'
import { groupNameError, topicNameError } from '../../../message/topic-name.ts'
import type { Base } from '../base/base.ts'
import type { QuotaHandlers } from './operations.ts'
import type { Cluster } from '../cluster/cluster.ts'
import { brokerError } from '../common/errors.ts'
import { chargedTo } from '../common/ports.ts'
import { ownerOf } from '../limits/owner.ts'
import { Underway } from '../replication/underway.ts'
import { checkOnly } from '../api/edits.ts'
import { quotaCommands, type QuotaTable } from './quota-table.ts'

export interface QuotaHandlersDeps extends Base {
  readonly quotas: QuotaTable
  readonly cluster: Cluster
}

const PAGE_ROWS = 2_000

const titleOf = ({ type, name }: QuotaEntity): string => `the quota of ${type} ${name}`

export function quotaHandlers({ quotas, cluster, proposals, leadership }: QuotaHandlersDeps) {
  const underway = new Underway()
  return {
    async setQuota({ only, ...change }, context) {
      const problem = problemOf(change)
      if (problem !== undefined) throw brokerError('BROKER_INVALID_PARAMETER', problem)
      const key = titleOf(change)
      const propose = () => proposals.command(chargedTo(ownerOf(context), quotaCommands.set(change)))
      await (only === undefined
        ? underway.track(key, propose())
        : underway.alone(key, () => {
            if (!leadership.isReady) {
              throw brokerError('BROKER_NOT_LEADER', 'leadership changed before the quota was set')
            }
            context.ticket?.check()
            checkOnly(only, key, quotas.exists(change))
            return propose()
          }))
      return cluster.propagation(context)
    },

    async deleteQuota(entity, context) {
      const existed = await underway.track(titleOf(entity), proposals.command(quotaCommands.delete(entity)))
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
