/** Headers for topic administration. */
import { flag, int32, name, optional, required } from '../../net/shape.ts'
import { defineHeader } from '../header.ts'

/** UPDATE_AND_CREATE_TOPIC and UPDATE_AND_CREATE_STATIC_TOPIC. `attributes` is `+key=value,-key`. */
export const CreateTopicRequestHeader = defineHeader({
  topic: required(name),
  defaultTopic: optional(name),
  readQueueNums: required(int32),
  writeQueueNums: required(int32),
  perm: required(int32),
  topicFilterType: optional(name),
  topicSysFlag: optional(int32),
  order: optional(flag),
  attributes: optional(name),
  force: optional(flag),
})

/** GET_ALL_TOPIC_CONFIG. Clients up to 5.3.3 send no header and expect the whole table. */
export const GetAllTopicConfigRequestHeader = defineHeader({
  topicSeq: optional(int32),
  dataVersion: optional(name),
  maxTopicNum: optional(int32),
  /** RaftMQ extension that selects one topic. Stock brokers ignore it. */
  topic: optional(name),
})

/** A broker's requests that name only a topic, such as GET_TOPIC_CONFIG and DELETE_TOPIC_IN_BROKER. */
export const TopicRequestHeader = defineHeader({ topic: required(name) })
