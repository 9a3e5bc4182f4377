/** Topic configuration. */
import {
  anything,
  defineBody,
  defineRequestBody,
  flag,
  integer,
  integerMapOf,
  listOf,
  mapOf,
  type Of,
  optional,
  required,
  text,
  withDefault,
} from '../../net/shape.ts'
import { DataVersion, noDataVersion } from './data-version.ts'

/** RocketMQ TopicConfig. `topicFilterType` is SINGLE_TAG or MULTI_TAG. */
export const TopicConfig = defineBody({
  attributes: withDefault(mapOf(text), new Map()),
  order: withDefault(flag, false),
  perm: withDefault(integer, 6),
  readQueueNums: withDefault(integer, 16),
  topicFilterType: withDefault(text, 'SINGLE_TAG'),
  topicName: required(text),
  topicSysFlag: withDefault(integer, 0),
  writeQueueNums: withDefault(integer, 16),
})
export type TopicConfig = Of<typeof TopicConfig>

/** Static topic mappings (RocketMQ TopicQueueMappingInfo), passed through to clients. */
export const TopicQueueMappingInfo = defineBody({
  bname: optional(text),
  currIdMap: withDefault(integerMapOf(integer), new Map()),
  dirty: withDefault(flag, false),
  epoch: withDefault(integer, 0),
  scope: optional(text),
  topic: optional(text),
  totalQueues: withDefault(integer, 0),
})
export type TopicQueueMappingInfo = Of<typeof TopicQueueMappingInfo>

/**
 * Response body of GET_ALL_TOPIC_CONFIG, and part of REGISTER_BROKER (RocketMQ TopicConfigAndMappingSerializeWrapper).
 */
export const TopicConfigWrapper = defineBody({
  dataVersion: withDefault(DataVersion, noDataVersion),
  mappingDataVersion: optional(DataVersion),
  topicConfigTable: withDefault(mapOf(TopicConfig), new Map()),
  topicQueueMappingDetailMap: withDefault(mapOf(anything), new Map()),
  topicQueueMappingInfoMap: withDefault(mapOf(TopicQueueMappingInfo), new Map()),
})
export type TopicConfigWrapper = Of<typeof TopicConfigWrapper>

/** Request body of UPDATE_AND_CREATE_TOPIC_LIST. */
export const CreateTopicListRequestBody = defineRequestBody({ topicConfigList: withDefault(listOf(TopicConfig), []) })
export type CreateTopicListRequestBody = Of<typeof CreateTopicListRequestBody>

/** Response body of GET_TOPIC_CONFIG. */
export const TopicConfigAndQueueMapping = defineBody({ ...TopicConfig.members, mappingDetail: optional(anything) })
export type TopicConfigAndQueueMapping = Of<typeof TopicConfigAndQueueMapping>
