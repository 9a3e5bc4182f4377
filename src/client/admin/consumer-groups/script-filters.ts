/** Manages script filters (SET_SCRIPT_FILTER, DELETE_SCRIPT_FILTER and GET_SCRIPT_FILTERS, RaftMQ extensions). */
import type { RequestOf } from '../../../domain/contracts/contract.ts'
import { definitionContracts } from '../../../domain/contracts/definitions.ts'
import { type ScriptFilter, scriptFilterContracts } from '../../../domain/contracts/script-filters.ts'
import { RaftmqCode } from '../../../remoting/codes.ts'
import { type Request, resultOf } from '../../core/broker-client.ts'
import { compareText } from '../../core/message-queue.ts'
import { checkGroupName } from '../../core/names.ts'
import { checkString } from '../../core/validation.ts'
import { checkSelector, type AdminConnection, type BrokerSelector } from '../base/connection.ts'
import type { BrokerGroup } from '../../core/topic-route.ts'
import { define, withLeaders } from '../base/change-clusters.ts'
import { changeGroups } from '../base/change-groups.ts'

/** The argument of a script filter. */
export interface FilteredMessage {
  /** For a retry, the topic that the message was sent to. */
  readonly topic: string
  /** Empty if the message has no tag. */
  readonly tag: string
  /** The message keys. */
  readonly keys: readonly string[]
  /** User and system properties. */
  readonly properties: Readonly<Record<string, string | undefined>>
  /** The uncompressed body, decoded as UTF-8. */
  readonly body: string
  /** The uncompressed body. */
  readonly bytes: Uint8Array
}

/** The filter of a consumer group on one broker group. The counts are the current leader's, since it started. */
export interface ScriptFilterState extends ScriptFilter {
  /** The broker group name. */
  readonly broker: string
}

/** The result of {@link ScriptFilters.list}. */
export interface ScriptFilterListing {
  /** Sorted by consumer group, then broker group. */
  readonly filters: readonly ScriptFilterState[]
  /** The broker groups that were asked, and their `enableScriptFilter` setting. */
  readonly brokers: readonly { readonly broker: string; readonly isEnabled: boolean }[]
}

type Definition = RequestOf<typeof definitionContracts.defineScriptFilter>

/** The broker may have to start its sandbox to check the script. */
const SET_TIMEOUT_MS = 30_000

/**
 * Manages JavaScript predicates that brokers apply to every consumer of a group. Methods throw the errors of
 * {@link AdminConnection}.
 */
export class ScriptFilters {
  readonly #connection: AdminConnection

  /** Uses the given connection, which the caller remains responsible for closing. */
  constructor(connection: AdminConnection) {
    this.#connection = connection
  }

  /**
   * Sets or replaces the filter of a group, and returns the names of the updated broker groups. A function is sent as
   * its source text, so it cannot use variables from its surroundings.
   * @throws `CLIENT_REJECTED` if the script is invalid, script filters are disabled or the user lacks the permission.
   */
  async set(
    group: string,
    filter: string | ((message: FilteredMessage) => boolean),
    selector: BrokerSelector = {},
  ): Promise<string[]> {
    checkGroupName(group)
    const source = typeof filter === 'function' ? filter.toString() : filter
    checkString('filter', source)
    const request = { code: RaftmqCode.SET_SCRIPT_FILTER, header: { group }, body: Buffer.from(source) }
    return this.#change('set', selector, request, { group, source })
  }

  /** Removes the filter of a group, and returns the names of the broker groups that had one. */
  async delete(group: string, selector: BrokerSelector = {}): Promise<string[]> {
    checkGroupName(group)
    const { filters } = await this.list(group, selector)
    await this.#change('delete', selector, { code: RaftmqCode.DELETE_SCRIPT_FILTER, header: { group } }, { group })
    return filters.map(({ broker }) => broker)
  }

  /** Lists the filter of `group`, or of all groups, on each broker group. */
  async list(group?: string, selector: BrokerSelector = {}): Promise<ScriptFilterListing> {
    if (group !== undefined) checkGroupName(group)
    checkSelector('list', selector)
    const request = { code: RaftmqCode.GET_SCRIPT_FILTERS, header: { group } }
    const lists = await Promise.all(
      withLeaders(await this.#connection.brokersOf(selector)).map(async (broker) => {
        const response = await this.#connection.leader(broker, request)
        return { broker: broker.brokerName, ...resultOf(scriptFilterContracts.listScriptFilters, response) }
      }),
    )
    return {
      filters: lists
        .flatMap(({ broker, filters }) => filters.map((filter) => ({ broker, ...filter })))
        .sort((a, b) => compareText(a.group, b.group)),
      brokers: lists.map(({ broker, isEnabled }) => ({ broker, isEnabled })),
    }
  }

  /** Sends `request` to the selected broker group, or else changes the definition in the whole cluster. */
  async #change(method: string, selector: BrokerSelector, request: Request, definition: Definition): Promise<string[]> {
    checkSelector(method, selector)
    const connection = this.#connection
    const options = { timeoutMs: SET_TIMEOUT_MS }
    const inStockGroup = (group: BrokerGroup): Promise<unknown> => connection.leader(group, request, options)
    if (selector.broker !== undefined) {
      return (await changeGroups(connection, selector, inStockGroup)).map(({ broker }) => broker)
    }
    const change = { contract: definitionContracts.defineScriptFilter, request: definition, options, inStockGroup }
    return [...(await define(connection, await connection.brokersOf(selector), change)).applied]
  }
}
