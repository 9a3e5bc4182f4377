/** Manages quotas (SET_QUOTA, DELETE_QUOTA and LIST_QUOTAS, RaftMQ extensions). */
import * as z from 'zod/mini'
import {
  parseQuotaLimit,
  QUOTA_LIMIT_MAX,
  QUOTA_LIMITS,
  QUOTA_TYPES,
  type QuotaLimitChanges,
  type QuotaLimits,
  type QuotaType,
} from '../../../domain/quota.ts'
import { oneOf, string } from '../../../lib/value-types.ts'
import { QuotaList } from '../../../remoting/bodies/quota.ts'
import { RaftmqCode } from '../../../remoting/codes.ts'
import { clientErrors } from '../../core/errors.ts'
import { compareText } from '../../core/message-queue.ts'
import { decodeResponse } from '../../core/responses.ts'
import type { BrokerGroup } from '../../core/topic-route.ts'
import { sendToClusters, withLeaders } from '../base/change-clusters.ts'
import { parseOptions } from '../../core/validation.ts'
import { type AdminConnection, type BrokerSelector, checkSelector, selectorFields } from '../base/connection.ts'

/** Identifies a quota. */
export interface QuotaTarget extends BrokerSelector {
  /** What the quota applies to. */
  readonly type: QuotaType
  /** The user (without authentication, the client's IP address), topic or consumer group, or `*` for the default. */
  readonly name: string
}

/** A quota, and the broker groups on which it has these limits. */
export interface Quota extends QuotaLimits {
  /** What the quota applies to. */
  readonly type: QuotaType
  /** `*` for the default. */
  readonly name: string
  /** The broker groups on which the quota has these limits. Each group enforces them separately. */
  readonly brokers: readonly string[]
  /** The broker groups on which it is missing or has other limits. */
  readonly missingOn: readonly string[]
}

const targetFields = { ...selectorFields, type: oneOf(QUOTA_TYPES), name: string }
const limit = z.optional(
  z.custom<number | 'unlimited' | 'default'>(
    (value) => (typeof value === 'number' || typeof value === 'string') && parseQuotaLimit(String(value)) === value,
    `an integer from 1 to ${QUOTA_LIMIT_MAX}, "unlimited" or "default"`,
  ),
)
const targetSchema = z.strictObject(targetFields)
const changeSchema = z.strictObject({
  ...targetFields,
  messagesPerSecond: limit,
  bytesPerSecond: limit,
  connections: limit,
})

export async function setQuota(
  connection: AdminConnection,
  change: QuotaTarget & QuotaLimitChanges,
  only?: 'create' | 'update',
): Promise<string[]> {
  const { type, name, messagesPerSecond, bytesPerSecond, connections } = parseOptions(changeSchema, change, 'setQuota')
  const header = { type, name, messagesPerSecond, bytesPerSecond, connections, only }
  const groups = await connection.brokersOf(change)
  return [...(await sendToClusters(connection, groups, { code: RaftmqCode.SET_QUOTA, header })).applied]
}

export async function deleteQuota(connection: AdminConnection, target: QuotaTarget): Promise<string[]> {
  const { type, name } = parseOptions(targetSchema, target, 'deleteQuota')
  const request = { code: RaftmqCode.DELETE_QUOTA, header: { type, name } }
  const changed: string[] = []
  await sendToClusters(connection, await connection.brokersOf(target), request, ({ fields }, applied) => {
    if (fields.get('existed') === 'true') changed.push(...applied)
  })
  return changed
}

export async function listQuotas(connection: AdminConnection, selector: BrokerSelector): Promise<Quota[]> {
  checkSelector('quotas', selector)
  const groups = withLeaders(await connection.brokersOf(selector))
  const lists = await Promise.all(groups.map((group) => readAll(connection, group)))
  const names = groups.map(({ brokerName }) => brokerName)
  const merged = new Map<string, Omit<Quota, 'missingOn'>>()
  for (const quota of lists.flat()) {
    const key = JSON.stringify([quota.type, quota.name, ...QUOTA_LIMITS.map((name) => quota[name])])
    merged.set(key, { ...quota, brokers: [...(merged.get(key)?.brokers ?? []), ...quota.brokers] })
  }
  return [...merged.values()]
    .map((quota) => ({ ...quota, missingOn: names.filter((name) => !quota.brokers.includes(name)) }))
    .sort((a, b) => QUOTA_TYPES.indexOf(a.type) - QUOTA_TYPES.indexOf(b.type) || compareText(a.name, b.name))
}

async function readAll(connection: AdminConnection, group: BrokerGroup): Promise<Omit<Quota, 'missingOn'>[]> {
  const all: Omit<Quota, 'missingOn'>[] = []
  let after: string | undefined
  do {
    const { body } = await connection.leader(group, { code: RaftmqCode.LIST_QUOTAS, header: { after } })
    const page = decodeResponse(QuotaList, body)
    for (const row of page.quotas) {
      const type = QUOTA_TYPES.find((one) => one === row.type)
      if (type === undefined) throw clientErrors.create('CLIENT_PROTOCOL', `unknown quota type ${row.type}`)
      const limits: { -readonly [Name in keyof QuotaLimits]: QuotaLimits[Name] } = {}
      for (const name of QUOTA_LIMITS) {
        const text = row[name]
        if (text !== undefined) limits[name] = text === 'unlimited' ? text : Number(text)
      }
      all.push({ type, name: row.name, ...limits, brokers: [group.brokerName] })
    }
    after = page.next
  } while (after !== undefined)
  return all
}
