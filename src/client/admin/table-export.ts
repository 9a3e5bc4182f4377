/** Exports broker metadata in RocketMQ's file formats, readable by `TableImport` and by stock brokers. */
import { RequestCode } from '../../remoting/codes.ts'
import type { AdminConnection } from './connection.ts'
import type { ImportFile } from './table-import.ts'

const files = [
  ['topics.json', RequestCode.GET_ALL_TOPIC_CONFIG],
  ['subscriptionGroup.json', RequestCode.GET_ALL_SUBSCRIPTIONGROUP_CONFIG],
  ['consumerOffset.json', RequestCode.GET_ALL_CONSUMER_OFFSET],
] as const

/** Exports a broker group's topics, consumer groups and offsets as the contents of RocketMQ's JSON files. */
export async function exportTables(connection: AdminConnection, brokerName: string): Promise<ImportFile[]> {
  const broker = await connection.brokerOf(brokerName)
  const responses = files.map(async ([name, code]) => ({
    name,
    text: (await connection.leader(broker, { code })).body,
  }))
  return Promise.all(responses)
}
