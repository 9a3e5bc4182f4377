/** The compressed body of REGISTER_BROKER, which only stock brokers send. */
import { deflateSync } from 'node:zlib'
import { toJson } from '../../src/net/json-dialect.ts'
import { DataVersion } from '../../src/remoting/bodies/data-version.ts'
import type { RegisterBrokerBody } from '../../src/remoting/bodies/register-broker.ts'
import { type TopicConfig, TopicQueueMappingInfo } from '../../src/remoting/bodies/topic.ts'

/** Encodes in the format of RocketMQ 5.0 and later. */
export function encodeCompressed(body: RegisterBrokerBody): Buffer {
  const { dataVersion, topicConfigTable, topicQueueMappingInfoMap } = body.topicConfigSerializeWrapper
  const pieces = [sized(DataVersion.encode(dataVersion)), int32(topicConfigTable.size)]
  for (const config of topicConfigTable.values()) pieces.push(sized(Buffer.from(formatTopicConfig(config))))
  pieces.push(sized(Buffer.from(toJson(body.filterServerList))), int32(topicQueueMappingInfoMap.size))
  for (const mapping of topicQueueMappingInfoMap.values()) pieces.push(sized(TopicQueueMappingInfo.encode(mapping)))
  return deflateSync(Buffer.concat(pieces), { level: 9 })
}

function formatTopicConfig(config: TopicConfig): string {
  const { topicName, readQueueNums, writeQueueNums, perm, topicFilterType } = config
  return [topicName, readQueueNums, writeQueueNums, perm, topicFilterType, toJson(config.attributes)].join(' ')
}

function int32(value: number): Buffer {
  const bytes = Buffer.alloc(4)
  bytes.writeInt32BE(value)
  return bytes
}

function sized(bytes: Buffer): Buffer {
  return Buffer.concat([int32(bytes.length), bytes])
}
