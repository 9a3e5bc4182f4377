/**
 * Reads budgets, and lists and deletes what clients have created (GET_USAGE, LIST_ROWS and DELETE_ROWS, RaftMQ
 * extensions).
 */
import type { Contract, ResultOf } from '../../../domain/contracts/contract.ts'
import { type BudgetUsage, usageContracts } from '../../../domain/contracts/usage.ts'
import { mapInChunks } from '../../../lib/chunks.ts'
import { shape } from '../../../lib/guards.ts'
import { topicNameError } from '../../../message/topic-name.ts'
import { RaftmqCode, RequestCode } from '../../../remoting/codes.ts'
import { resultOf } from '../../core/broker-client.ts'
import type { AdminConnection, BrokerSelector } from '../base/connection.ts'
import { withProgress } from '../base/apply-to-each.ts'
import { changeGroups } from '../base/change-groups.ts'

const { getUsage, listRows, deleteRows } = usageContracts
/** GET_USAGE wraps the result of its operation. */
const usageReport = { ...getUsage, result: shape({ budgets: getUsage.result }) }

const bodyOf = <Input>(_contract: Contract<Input>, request: NoInfer<Input>) => Buffer.from(JSON.stringify(request))

export type BudgetReport = BudgetUsage & { readonly broker: string }
export type TableRow = ResultOf<typeof listRows>['rows'][number]
export type Deletions = ResultOf<typeof deleteRows>

/**
 * Keys are deleted in small batches, because a forwarded request must finish before the follower times it out, and a
 * request body may contain only a limited number of long strings (`json-limits.ts`).
 */
const KEYS_PER_DELETION = 50

/** Methods throw the errors of {@link AdminConnection}. */
export class Usage {
  readonly #connection: AdminConnection

  /** Uses the given connection, which the caller remains responsible for closing. */
  constructor(connection: AdminConnection) {
    this.#connection = connection
  }

  /** The budgets of each broker group's leader, with their `maxOwners` largest owners. */
  async budgets(maxOwners: number, selector: BrokerSelector = {}): Promise<BudgetReport[]> {
    const request = { code: RaftmqCode.GET_USAGE, body: bodyOf(getUsage, { maxOwners }) }
    const reports = (await this.#connection.brokersOf(selector)).map(async (group) => {
      const { budgets } = resultOf(usageReport, await this.#connection.leader(group, request))
      return budgets.map((budget) => ({ broker: group.brokerName, ...budget }))
    })
    return (await Promise.all(reports)).flat()
  }

  /** The rows of a table in key order, page by page and one broker group after the other. */
  async *rows(
    query: { readonly budget: string; readonly owner?: string | undefined; readonly after?: string | undefined },
    selector: BrokerSelector = {},
  ): AsyncGenerator<{ readonly broker: string; readonly rows: readonly TableRow[] }> {
    const { budget, owner } = query
    for (const group of await this.#connection.brokersOf(selector)) {
      for (let { after } = query, hasMore = true; hasMore;) {
        const request = { code: RaftmqCode.LIST_ROWS, body: bodyOf(listRows, { budget, owner, after }) }
        const page = resultOf(listRows, await this.#connection.leader(group, request))
        yield { broker: group.brokerName, rows: page.rows }
        hasMore = page.hasMore
        after = page.rows.at(-1)?.key
      }
    }
  }

  /** Deletes rows by key. A key that does not exist is neither counted nor a failure. */
  async delete(budget: string, keys: readonly string[], selector: BrokerSelector = {}): Promise<Deletions> {
    const results: Deletions[] = []
    await changeGroups(this.#connection, selector, async (group) => {
      for (let at = 0; at < keys.length; at += KEYS_PER_DELETION) {
        const body = bodyOf(deleteRows, { budget, keys: keys.slice(at, at + KEYS_PER_DELETION) })
        const request = { code: RaftmqCode.DELETE_ROWS, body }
        const response = await this.#connection.leader(group, request).catch((error: unknown) => {
          throw withProgress(error, at, `${at} of ${keys.length} keys were processed`)
        })
        results.push(resultOf(deleteRows, response))
      }
    })
    if (budget === 'topics') await mapInChunks(keys, (topic) => this.#deleteStaleRoute(topic))
    return totalOf(results)
  }

  /** Deletes all rows of an owner. */
  async deleteOwned(budget: string, owner: string, selector: BrokerSelector = {}): Promise<Deletions> {
    const results: Deletions[] = []
    await changeGroups(this.#connection, selector, async ({ brokerName: broker }) => {
      for await (const { rows } of this.rows({ budget, owner }, { broker })) {
        const keys = rows.map(({ key }) => key)
        results.push(await this.delete(budget, keys, { broker }))
      }
    })
    return totalOf(results)
  }

  /** Name servers keep the route of a deleted topic until they are told to drop it. */
  async #deleteStaleRoute(topic: string): Promise<void> {
    const route = topicNameError(topic) === undefined ? await this.#connection.route(topic) : undefined
    if (route === undefined) return
    const groups = [...route.brokers.values()]
    const remaining = await this.#connection.bodies(groups, { code: RequestCode.GET_TOPIC_CONFIG, header: { topic } })
    if (remaining.length > 0) return
    for (const clusterName of new Set(groups.map(({ cluster }) => cluster))) {
      await this.#connection.allNamesrvs({ code: RequestCode.DELETE_TOPIC_IN_NAMESRV, header: { topic, clusterName } })
    }
  }
}

const totalOf = (results: readonly Deletions[]): Deletions => ({
  deleted: results.reduce((sum, { deleted }) => sum + deleted, 0),
  failures: results.flatMap(({ failures }) => failures),
})
