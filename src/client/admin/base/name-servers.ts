/** Name server administration. */
import { KvTable } from '../../../remoting/bodies/broker.ts'
import { NamesrvReport } from '../../../remoting/bodies/namesrv.ts'
import { RequestCode, ResponseCode } from '../../../remoting/codes.ts'
import {
  AddWritePermOfBrokerResponseHeader,
  WipeWritePermOfBrokerResponseHeader,
} from '../../../remoting/headers/namesrv.ts'
import { responseCodeOf } from '../../core/errors.ts'
import { compareText } from '../../core/message-queue.ts'
import { decodeResponse } from '../../core/responses.ts'
import { checkString, checkStringRecord } from '../../core/validation.ts'
import { readConfig } from './config-text.ts'
import type { AdminConnection } from './connection.ts'

/**
 * Manages the key-value store, broker write permissions and configuration of name servers. Methods throw the errors of
 * {@link AdminConnection}, and `CLIENT_OPTION` for a non-string argument.
 */
export class NameServers {
  readonly #connection: AdminConnection

  /** Uses the given connection, which the caller remains responsible for closing. */
  constructor(connection: AdminConnection) {
    this.#connection = connection
  }

  /** Lists the key-value pairs of a namespace, sorted by key. */
  async pairs(namespace: string): Promise<[key: string, value: string][]> {
    const response = await this.#query({ code: RequestCode.GET_KVLIST_BY_NAMESPACE, header: { namespace } })
    if (response === undefined) return []
    return [...decodeResponse(KvTable, response.body).table].sort(([a], [b]) => compareText(a, b))
  }

  /** Returns a value, or undefined if the key does not exist. */
  async get(namespace: string, key: string): Promise<string | undefined> {
    const response = await this.#query({ code: RequestCode.GET_KV_CONFIG, header: { namespace, key } })
    return response?.fields.get('value')
  }

  /** Sets a value on every name server. */
  async put(namespace: string, key: string, value: string): Promise<void> {
    const header = { namespace, key, value }
    checkStringRecord('pair', header)
    await this.#connection.allNamesrvs({ code: RequestCode.PUT_KV_CONFIG, header })
  }

  /** Deletes a key from every name server. */
  async delete(namespace: string, key: string): Promise<void> {
    const header = { namespace, key }
    checkStringRecord('pair', header)
    await this.#connection.allNamesrvs({ code: RequestCode.DELETE_KV_CONFIG, header })
  }

  /**
   * Grants or revokes a broker group's write permission in the routes, until its leader changes. Does not modify
   * `brokerPermission`. Returns the largest number of topics changed on any name server.
   */
  async allowWrites(brokerName: string, isAllowed: boolean): Promise<number> {
    const code = isAllowed ? RequestCode.ADD_WRITE_PERM_OF_BROKER : RequestCode.WIPE_WRITE_PERM_OF_BROKER
    await this.#connection.brokerOf(brokerName)
    const counts = (await this.#connection.allNamesrvs({ code, header: { brokerName } })).map(({ fields }) =>
      isAllowed
        ? decodeResponse(AddWritePermOfBrokerResponseHeader, fields).addTopicCount
        : decodeResponse(WipeWritePermOfBrokerResponseHeader, fields).wipeTopicCount,
    )
    return Math.max(...counts)
  }

  /**
   * Returns the rejected broker registrations and requests of the first reachable name server. Empty for stock
   * RocketMQ.
   */
  async report(): Promise<NamesrvReport> {
    const response = await this.#connection.namesrv({
      code: RequestCode.GET_BROKER_CLUSTER_INFO,
      header: { raftmqReport: true },
    })
    return decodeResponse(NamesrvReport, Buffer.from(response.fields.get('raftmqReport') ?? '{}'))
  }

  /** Returns the configuration of the first reachable name server, keyed as in the properties file. */
  async config(): Promise<ReadonlyMap<string, string>> {
    const response = await this.#connection.namesrv({ code: RequestCode.GET_NAMESRV_CONFIG })
    return readConfig(response.body)
  }

  /**
   * Applies `text`, in `.properties` format, to every name server.
   * @throws `CLIENT_REJECTED` if a key cannot be changed at runtime.
   */
  async updateConfig(text: string): Promise<void> {
    checkString('text', text)
    await this.#connection.allNamesrvs({ code: RequestCode.UPDATE_NAMESRV_CONFIG, body: Buffer.from(text) })
  }

  /** Reads from any name server, since writes go to all of them. */
  async #query(request: { readonly code: number; readonly header: Readonly<Record<string, string>> }) {
    checkStringRecord('pair', request.header)
    try {
      return await this.#connection.namesrv(request)
    } catch (error) {
      if (responseCodeOf(error) === ResponseCode.QUERY_NOT_FOUND) return undefined
      throw error
    }
  }
}
