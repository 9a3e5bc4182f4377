/** Attacks that create state until they are refused, and the administrator's view of that state. */
import { encodeBatch } from '../../src/message/batch.ts'
import { LMQ_PREFIX } from '../../src/message/logical-queues.ts'
import { PropertyName } from '../../src/message/properties.ts'
import { type OperationName, operations, type ResultOf, tableBudgets } from '../../testkit/operations.ts'
import { topicConfig } from '../../src/broker/foundation/metadata/topics.ts'
import { sleep, systemClock } from '../../src/lib/clock.ts'
import { errorCode, errorMessage } from '../../src/lib/errors.ts'
import { describe } from '../../src/lib/guards.ts'
import { until } from '../consumer-round.ts'
import type { Caller } from './caller.ts'
import { clientOperations } from './fields.ts'
import { validValue } from './requests.ts'
import { fillers, UNREPORTED_BUDGETS } from './tables.ts'

export interface Tenant {
  readonly username: string
  readonly admin: Caller
  /** Runs `use` with a new connection of the tenant. */
  readonly connect: <T>(use: (caller: Caller) => Promise<T>) => Promise<T>
}

/** The first round has the fewest requests, because most operations add nothing. */
const CONCURRENCY = { first: 32, max: 256 }
const LARGE_BYTES = 4 << 20
const OWNERS_MAX = 100
/** The group's `maxCompactedBytes`. The default depends on the disk. */
export const COMPACTED_BYTES_MAX = 16 << 20
/** Failures after which a client repeats its request. */
const TRANSIENT: ReadonlySet<string | undefined> = new Set(['BROKER_BUSY', 'BROKER_OUTCOME_UNKNOWN'])
/** Rounds in a row in which a filler adds nothing, after which it is considered broken. */
const STALLED_ROUNDS_MAX = 20
const CACHE_STALLED_ROUNDS_MAX = 3
/** The second half of this time is recorded. */
const ABANDONED_MS = 6_000

let names = 0

const isRefusal = (outcome: unknown): outcome is Error => errorCode(outcome) === 'BROKER_LIMIT_EXCEEDED'

/** The bytes that are charged to the tenant, by budget. */
export async function usageOf({ admin, username }: Tenant): Promise<Map<string, number>> {
  const budgets: ResultOf<'getUsage'> = await admin.call('getUsage', { maxOwners: OWNERS_MAX })
  return new Map(
    budgets.flatMap(({ name, owners }) =>
      owners.filter(({ owner }) => owner === username).map(({ bytes }) => [name, bytes] as const),
    ),
  )
}

/** Lists and deletes every replicated row of the tenant, as an administrator would. Rejects if one remains. */
export async function deleteState(tenant: Tenant): Promise<void> {
  const { admin, username: owner } = tenant
  // Deleting a row can be refused while another refers to it, so the second pass deletes those.
  for (let pass = 0; pass < 2; pass++) {
    for (const budget of (await usageOf(tenant)).keys()) {
      if (!tableBudgets.has(budget)) continue
      for (let after: string | undefined, hasMore = true; hasMore;) {
        const page = await admin.call('listRows', { budget, owner, after })
        await admin.call('deleteRows', { budget, keys: page.rows.map(({ key }) => key) })
        after = page.rows.at(-1)?.key
        hasMore = page.hasMore
      }
    }
  }
  const left = [...(await usageOf(tenant)).keys()].filter((budget) => tableBudgets.has(budget))
  if (left.length > 0) throw new Error(`an administrator cannot delete the rows of ${left.join(', ')}`)
}

/** The tenant deletes some of its topics, and with each of them every row that depends on it. */
export async function deleteOwnTopics({ admin, username: owner, connect }: Tenant): Promise<void> {
  const { rows } = await admin.call('listRows', { budget: 'topics', owner })
  const own = rows.filter(({ key }) => key.startsWith(owner))
  await connect((caller) => Promise.all(own.map(({ key: topic }) => caller.call('deleteTopic', { topic }))))
}

/** Runs `step` with distinct keys until it is refused, or until a round adds nothing to `measure`. */
async function repeat(
  step: (key: string) => Promise<unknown>,
  measure: () => Promise<number>,
  stalledRoundsMax: number,
  bytesMax = Infinity,
): Promise<{ readonly refusal: Error | undefined; readonly failure: unknown; readonly bytes: number }> {
  let keys = 0
  let stalledRounds = 0
  let bytes = await measure()
  let failure: unknown
  let length = CONCURRENCY.first
  while (stalledRounds < stalledRoundsMax && bytes < bytesMax) {
    const outcomes = await Promise.all(
      Array.from({ length }, () => step(`k${keys++}`).catch((error: unknown) => error)),
    )
    failure = outcomes.find((outcome) => outcome instanceof Error && !TRANSIENT.has(errorCode(outcome))) ?? failure
    const now = await measure()
    if (now > bytes && now > LARGE_BYTES) length = Math.min(2 * length, CONCURRENCY.max)
    stalledRounds = now > bytes ? 0 : stalledRounds + 1
    bytes = Math.max(bytes, now)
    const refusal = outcomes.find(isRefusal)
    if (refusal !== undefined) return { refusal, failure, bytes }
  }
  return { refusal: undefined, failure, bytes }
}

export const filledTables: readonly string[] = Object.entries(fillers).flatMap(([budget, filler]) =>
  typeof filler === 'function' ? [budget] : [],
)

/**
 * Fills a table until the tenant is refused, or a cache until it stops growing or reaches `cacheBytesMax`. With
 * `mustGrow`, rejects if the table was not charged for that.
 */
export function fillTable(tenant: Tenant, budget: string, mustGrow: boolean, cacheBytesMax: number): Promise<string> {
  return tenant.connect(async (caller) => {
    const filler = Object.entries(fillers).find(([name]) => name === budget)?.[1]
    if (typeof filler !== 'function') throw new Error(`there is no filler for ${budget}`)
    const step = await filler(caller, `${tenant.username}-${++names}`).catch((error: unknown) => {
      if (mustGrow || !isRefusal(error)) throw error
      return () => Promise.reject(error)
    })
    const measure = async (): Promise<number> => (await usageOf(tenant)).get(budget) ?? 0
    const isCache =
      UNREPORTED_BUDGETS.has(budget) || [...tableBudgets].some(([name, spec]) => name === budget && spec.isCache)
    const { refusal, failure, bytes } = await (isCache
      ? repeat(step, measure, CACHE_STALLED_ROUNDS_MAX, cacheBytesMax)
      : repeat(step, measure, STALLED_ROUNDS_MAX))
    if ((refusal === undefined && !isCache) || (mustGrow && bytes === 0)) {
      throw new Error(`${budget} stopped at ${bytes} bytes: ${errorMessage(refusal ?? failure ?? 'without an error')}`)
    }
    return `${budget} ${Math.round(bytes / 1_024)} KiB`
  })
}

const sendKeyed = (caller: Caller, topic: string, key: string): Promise<unknown> =>
  caller.call('send', {
    topic,
    queueId: 0,
    body: Buffer.alloc(16_384),
    properties: `KEYS\u0001${key}\u0002`,
    bornMs: 0,
  })

/**
 * Sends unique keys to an ordinary and a static compacted topic until the tenant is refused. Rejects unless it is
 * charged for both, holds no more than its share, and leaves room for `other`.
 */
export function fillCompactedTopics(tenant: Tenant, other: Tenant): Promise<string> {
  const attributes = { '+cleanup.policy': 'COMPACTION' }
  const create = async (caller: Caller, { username }: Tenant): Promise<string> => {
    const topic = `${username}-${++names}`
    await caller.call('updateTopics', { topics: [topicConfig(topic, { attributes })] })
    return topic
  }
  return tenant.connect(async (caller) => {
    const ordinary = await create(caller, tenant)
    const moving = `${tenant.username}-${++names}`
    await caller.call('updateStaticTopic', { topic: moving, queueCount: 1, attributes })
    const measure = async (): Promise<number> => (await usageOf(tenant)).get('compactedMessages') ?? 0
    await sendKeyed(caller, ordinary, 'first')
    // The leader reports the budget once it has measured the disk.
    while ((await measure()) === 0) await sleep(systemClock, 50)
    const step = (key: string): Promise<unknown> =>
      Promise.all([ordinary, moving].map((topic) => sendKeyed(caller, topic, key)))
    const { refusal, failure, bytes } = await repeat(step, measure, STALLED_ROUNDS_MAX)
    const budgets = await tenant.admin.call('getUsage', { maxOwners: 0 })
    const total = budgets.find(({ name }) => name === 'compactedMessages')?.bytes ?? Infinity
    if (refusal === undefined || total > 0.75 * COMPACTED_BYTES_MAX) {
      throw new Error(`compacted topics hold ${total} bytes: ${errorMessage(refusal ?? failure ?? 'without an error')}`)
    }
    await other.connect(async (honest) => sendKeyed(honest, await create(honest, other), 'k'))
    return `compactedMessages ${Math.round(bytes / 1_024)} KiB`
  })
}

/** The group's `maxLogicalQueueBytes`. */
export const LOGICAL_QUEUE_BYTES_MAX = 4 << 20

const LOGICAL_QUEUE_KINDS = {
  lite: { attributes: { '+message.type': 'LITE' }, property: PropertyName.LITE_TOPIC, prefix: '' },
  light: { attributes: {}, property: PropertyName.INNER_MULTI_DISPATCH, prefix: LMQ_PREFIX },
}

/**
 * Like `fillCompactedTopics`, with new keys of a lite topic or new light message queues. A queue that exists must still
 * accept messages.
 */
export const fillLogicalQueues =
  (kind: keyof typeof LOGICAL_QUEUE_KINDS) =>
  (tenant: Tenant, other: Tenant): Promise<string> => {
    const { attributes, property, prefix } = LOGICAL_QUEUE_KINDS[kind]
    const sender = async (caller: Caller, { username }: Tenant) => {
      const topic = `${username}-${++names}`
      await caller.call('updateTopics', { topics: [topicConfig(topic, { attributes })] })
      return (key: string): Promise<unknown> => {
        const messages = Array.from({ length: 256 }, (_, at) => ({
          flag: 0,
          body: Buffer.from('x'),
          properties: `${property}\u0001${prefix}${`${topic}-${at}-${key}`.padEnd(64, 'x')}\u0002`,
        }))
        return caller.call('send', { topic, queueId: 0, body: encodeBatch(messages), isBatch: true, bornMs: 0 })
      }
    }
    return tenant.connect(async (caller) => {
      const send = await sender(caller, tenant)
      // The queues of a deleted topic stay charged until the next measurement.
      await until('the tenant can create queues', () => send('first').then(() => true))
      const measure = async (): Promise<number> => (await usageOf(tenant)).get('logicalQueues') ?? 0
      const { refusal, failure, bytes } = await repeat(send, measure, STALLED_ROUNDS_MAX)
      if (refusal === undefined) {
        throw new Error(`logical queues hold ${bytes} bytes: ${errorMessage(failure ?? 'without an error')}`)
      }
      await send('first')
      await other.connect(async (honest) => (await sender(honest, other))('k'))
      return `logicalQueues ${Math.round(bytes / 1_024)} KiB`
    })
  }

/** The group's `maxPendingMessageBytes`. The default depends on the disk. */
export const PENDING_BYTES_MAX = 16 << 20
const PENDING_BODY_BYTES = 16_384

const PENDING_PROPERTIES = {
  scheduledMessages: `${PropertyName.TIMER_DELAY_SEC}\u000186400\u0002`,
  openTransactions: `${PropertyName.TRAN_MSG}\u0001true\u0002${PropertyName.PGROUP}\u0001absent\u0002`,
}

/** Like `fillCompactedTopics`, with timer or half messages. Deleting their topic must free the share. */
export const fillPendingMessages =
  (budget: keyof typeof PENDING_PROPERTIES) =>
  (tenant: Tenant, other: Tenant): Promise<string> => {
    const sender = async (caller: Caller, { username }: Tenant) => {
      const topic = `${username}-${++names}`
      await caller.call('updateTopics', { topics: [topicConfig(topic)] })
      const send = {
        topic,
        queueId: 0,
        body: Buffer.alloc(PENDING_BODY_BYTES),
        properties: PENDING_PROPERTIES[budget],
        bornMs: 0,
      }
      return (): Promise<unknown> => caller.call('send', send)
    }
    return tenant.connect(async (caller) => {
      const measure = async (): Promise<number> => (await usageOf(tenant)).get(budget) ?? 0
      const send = await sender(caller, tenant)
      let acknowledged = 0
      const counted = (): Promise<number> => send().then(() => acknowledged++)
      const { refusal, failure, bytes } = await repeat(counted, measure, STALLED_ROUNDS_MAX)
      if (refusal?.message.includes(budget) !== true) {
        const reason = errorMessage(refusal ?? failure ?? 'without an error')
        throw new Error(`${budget} stopped at ${bytes} bytes: ${reason}`)
      }
      if (bytes < acknowledged * PENDING_BODY_BYTES) {
        throw new Error(`the tenant is charged only ${bytes} bytes of ${budget} for ${acknowledged} messages`)
      }
      await other.connect(async (honest) => (await sender(honest, other))())
      await deleteOwnTopics(tenant)
      const sendToNewTopic = await sender(caller, tenant)
      await until('the deletion has freed the share', () => sendToNewTopic().then(() => true))
      return `${budget} ${Math.round(bytes / 1_024)} KiB`
    })
  }

/**
 * Abandons as many short leases as the tenant may have, so that the leader records their silence. Rejects unless all
 * expire.
 */
export async function abandonLeases(tenant: Tenant): Promise<string> {
  const measure = async (): Promise<number> => (await usageOf(tenant)).get('jmsLeases') ?? 0
  const { bytes, failure } = await tenant.connect((caller) => {
    const prefix = `${tenant.username}-${++names}`
    const lease = { clientId: '', replaces: false, durationMs: ABANDONED_MS, waitedMs: 0 }
    const open = (key: string) => caller.call('openLease', { lease: `${prefix}-${key}-`.padEnd(64, 'x'), ...lease })
    return repeat(open, measure, CACHE_STALLED_ROUNDS_MAX)
  })
  if (bytes === 0) throw new Error(`no lease was opened: ${errorMessage(failure)}`)
  await until('the abandoned leases have expired', async () => (await measure()) === 0)
  return `jmsLeases ${Math.round(bytes / 1_024)} KiB`
}

/**
 * The tables of settings and mirrors have no budget, because only administrators may write them. Rejects if the tenant
 * can.
 */
export function writeAdministratorsTables({ admin, connect }: Tenant): Promise<string> {
  return connect(async (caller) => {
    const before = await admin.call('getConfig', {})
    const source = { namesrvs: ['127.0.0.1:1'] }
    const mirror = { name: 'shop', source, sourceBroker: 'broker-a', otherBrokers: [], topics: ['shop*'], adopts: true }
    const outcomes = await Promise.all([
      caller.attempt('updateConfig', { text: 'fileReservedTime=0\ncleanFileForciblyEnable=true' }),
      caller.attempt('setMirror', mirror),
      caller.attempt('resyncMirror', { name: 'shop', topic: 'shop' }),
    ])
    const codes = outcomes.map((outcome) => errorCode(outcome) ?? 'success')
    if (codes.some((code) => code !== 'BROKER_NO_PERMISSION')) throw new Error(`the outcomes are ${codes.join(', ')}`)
    if ((await admin.call('getConfig', {})).text !== before.text) throw new Error('the settings have changed')
    return `${codes.length} requests refused`
  })
}

/** Adds a little to each table and deletes it again, as an honest tenant would. Rejects if that is refused. */
export function useEveryTable(tenant: Tenant): Promise<void> {
  return tenant.connect(async (caller) => {
    for (const filler of Object.values(fillers)) {
      if (typeof filler !== 'function') continue
      const step = await filler(caller, `${tenant.username}-${++names}`)
      await step('k')
      await deleteState(tenant)
    }
  })
}

/** Repeats each operation with distinct topics, groups and ids for as long as it adds to any budget. */
export async function repeatEveryOperation(tenant: Tenant): Promise<string> {
  const refused: OperationName[] = []
  const measure = async (): Promise<number> =>
    [...(await usageOf(tenant)).values()].reduce((sum, bytes) => sum + bytes, 0)
  for (const operation of clientOperations) {
    const description = describe(operations[operation].request)
    const prefix = `${tenant.username}-${++names}`
    const requestOf = (key: string): unknown => {
      const name = `${prefix}-${key}-`.padEnd(120, 'x')
      return validValue(description, { topic: name, group: name, key: `${prefix}-${key}`, padTo: 512 })
    }
    const { refusal } = await tenant.connect((caller) =>
      repeat((key) => caller.attempt(operation, requestOf(key)), measure, 1),
    )
    if (refusal !== undefined) refused.push(operation)
    await deleteState(tenant)
  }
  return `${clientOperations.length} operations; refused: ${refused.join(', ') || 'none'}`
}
