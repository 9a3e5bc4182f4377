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
  objectOf,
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

/** Static topic mappings (RocketMQ TopicQueueMappingInfo). */
const mappingInfo = {
  bname: optional(text),
  currIdMap: withDefault(integerMapOf(integer), new Map()),
  dirty: withDefault(flag, false),
  epoch: withDefault(integer, 0),
  scope: optional(text),
  topic: optional(text),
  totalQueues: withDefault(integer, 0),
}
export const TopicQueueMappingInfo = defineBody(mappingInfo)
export type TopicQueueMappingInfo = Of<typeof TopicQueueMappingInfo>

/** One range of a logical queue (RocketMQ LogicQueueMappingItem). The last one is in its home. */
const LogicQueueMappingItem = objectOf({
  bname: required(text),
  endOffset: withDefault(integer, -1),
  gen: withDefault(integer, 0),
  logicOffset: withDefault(integer, 0),
  queueId: withDefault(integer, 0),
  startOffset: withDefault(integer, 0),
  timeOfEnd: withDefault(integer, -1),
  timeOfStart: withDefault(integer, -1),
})

/** Request body of UPDATE_AND_CREATE_STATIC_TOPIC. */
export const TopicQueueMappingDetail = defineRequestBody({
  ...mappingInfo,
  hostedQueues: withDefault(integerMapOf(listOf(LogicQueueMappingItem)), new Map()),
})
export type TopicQueueMappingDetail = Of<typeof TopicQueueMappingDetail>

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

/** Request body of DELETE_TOPIC_IN_BROKER_LIST. */
export const DeleteTopicListRequestBody = defineRequestBody({ topicList: withDefault(listOf(text), []) })

/** Response body of GET_TOPIC_CONFIG. */
export const TopicConfigAndQueueMapping = defineBody({
  ...TopicConfig.members,
  mappingDetail: optional(TopicQueueMappingDetail),
})
