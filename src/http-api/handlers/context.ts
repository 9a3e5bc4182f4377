import { isUnsupported } from '../../client/admin/base/change-clusters.ts'
import type { MessageQueue } from '../../client/core/message-queue.ts'
import type { Clock } from '../../lib/clock.ts'
import type { Source } from '../api/responses.ts'
import type { Output, ParsedInput, RouteName } from '../api/routes.ts'
import { type ConsoleClient, within } from '../core/cluster-client.ts'
import type { ClusterMonitor } from '../core/cluster-monitor.ts'
import { consoleError, isDenied } from '../core/errors.ts'
import type { TrafficMonitor } from '../core/traffic-monitor.ts'

export interface Context {
  /** Acts with the credentials of the requester. */
  readonly client: ConsoleClient
  readonly monitor: ClusterMonitor
  readonly traffic: TrafficMonitor
  readonly clock: Clock
  /** Aborted when the requester disconnects. */
  readonly signal: AbortSignal
}

/** A change without a result returns nothing. */
type Result<Name extends RouteName> = {} extends Output<Name> ? void : Source<Output<Name>>

export type Handlers<C = Context> = {
  readonly [Name in RouteName]: (input: ParsedInput<Name>, context: C) => Promise<Result<Name>> | Result<Name>
}

const DETAIL_TIMEOUT_MS = 700

/** An optional detail of a page, which is left out if it is denied or a node does not respond quickly. */
export function detail<T>({ clock }: Context, work: Promise<T>): Promise<T | undefined> {
  return within(clock, DETAIL_TIMEOUT_MS, work)
}

/** A summary is the content of a list, so it may take longer than a detail. */
const SUMMARY_TIMEOUT_MS = 2_000

export const summaryOf = <T>({ clock }: Context, work: Promise<T>): Promise<T | undefined> =>
  within(clock, SUMMARY_TIMEOUT_MS, work)

/**
 * The numbers of a page of a list, by name; none if a broker group does not respond. RocketMQ's brokers cannot
 * summarize a page, and are asked about each name.
 */
export async function numbersOf<Numbers>(
  context: Context,
  names: readonly string[],
  summary: Promise<ReadonlyMap<string, Numbers>>,
  ofOne: (name: string) => Promise<Numbers>,
): Promise<ReadonlyMap<string, Numbers | undefined>> {
  const ofEach = async () =>
    new Map(await Promise.all(names.map(async (name) => [name, await detail(context, ofOne(name))] as const)))
  const numbers = summary.catch((error: unknown) => (isUnsupported(error) ? ofEach() : Promise.reject(error)))
  return (await summaryOf(context, numbers)) ?? new Map()
}

/** Refuses a change that has warnings, one for each line of the error, until the requester has confirmed it. */
export function requireConfirmation(warnings: readonly string[], isConfirmed: boolean): void {
  if (warnings.length > 0 && !isConfirmed) throw consoleError('CONSOLE_UNCONFIRMED', warnings.join('\n'))
}

/**
 * Limits a request that stores a value, such as a quota, to creating it or to changing it. RaftMQ's leader checks that
 * again, because this read can be outdated. RocketMQ does not.
 */
export async function requireOnly(
  only: 'create' | 'update' | undefined,
  name: string,
  exists: () => Promise<boolean>,
): Promise<void> {
  if (only === undefined || (await exists()) === (only === 'update')) return
  if (only === 'create') throw consoleError('CONSOLE_EXISTS', `${name} already exists; edit it instead`)
  throw consoleError('CONSOLE_NOT_FOUND', `${name} does not exist`)
}

/** A row with the fields of its queue, under the names that the API gives them. */
export const flattened = <Row extends { readonly queue: MessageQueue }>(row: Row) => ({
  ...row,
  ...row.queue,
  broker: row.queue.brokerName,
})

export { sum } from '../core/traffic.ts'

/**
 * One page of names. A user who may not list the cluster can still look up a name in full: `verify` throws unless the
 * user may read it.
 */
export async function pageOfNames(
  { search, system, offset, limit }: ParsedInput<'listTopics'>,
  { monitor, client }: Context,
  source: {
    readonly all: () => Promise<readonly string[]>
    readonly isSystem: (name: string) => boolean
    readonly verify: (name: string) => Promise<unknown>
  },
): Promise<{ names: string[]; total: number }> {
  try {
    await monitor.authorize(client)
  } catch (error) {
    if (!isDenied(error) || search === '') throw error
    await source.verify(search).catch(() => Promise.reject(error))
    return { names: [search], total: 1 }
  }
  const part = search.toLowerCase()
  const names = (await source.all()).filter(
    (name) => name.toLowerCase().includes(part) && (system || !source.isSystem(name)),
  )
  return { names: names.slice(offset, offset + limit), total: names.length }
}
