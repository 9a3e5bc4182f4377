/** Exports broker metadata in RocketMQ's file formats, readable by `TableImport` and by stock brokers. */
import { SubscriptionGroupWrapper } from '../../../remoting/bodies/group.ts'
import { TopicConfigWrapper } from '../../../remoting/bodies/topic.ts'
import { RequestCode } from '../../../remoting/codes.ts'
import { allGroupConfigs, allTopicConfigs } from '../base/config-tables.ts'
import type { AdminConnection } from '../base/connection.ts'
import type { ImportFile } from './import-result.ts'

/** Exports a broker group's topics, consumer groups and offsets as the contents of RocketMQ's JSON files. */
export async function exportTables(connection: AdminConnection, brokerName: string): Promise<ImportFile[]> {
  const broker = await connection.brokerOf(brokerName)
  const [topics, groups, offsets] = await Promise.all([
    allTopicConfigs(connection, broker),
    allGroupConfigs(connection, broker),
    connection.leader(broker, { code: RequestCode.GET_ALL_CONSUMER_OFFSET }),
  ])
  return [
    { name: 'topics.json', text: TopicConfigWrapper.encode(topics) },
    { name: 'subscriptionGroup.json', text: SubscriptionGroupWrapper.encode(groups) },
    { name: 'consumerOffset.json', text: offsets.body },
  ]
}
