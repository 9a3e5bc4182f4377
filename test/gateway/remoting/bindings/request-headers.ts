/** Request headers and bodies with overridable defaults. */
/** A SEND_MESSAGE header. */
export function sendHeader(topic: string, overrides: Readonly<Record<string, string | number | boolean>> = {}) {
  return {
    producerGroup: 'PG',
    topic,
    defaultTopic: 'TBW102',
    defaultTopicQueueNums: 4,
    queueId: 0,
    sysFlag: 0,
    bornTimestamp: 1_600_000_000_000,
    flag: 0,
    properties: 'KEYS\u0001k1\u0002UNIQ_KEY\u0001U1\u0002TAGS\u0001A\u0002',
    reconsumeTimes: 0,
    unitMode: false,
    batch: false,
    ...overrides,
  }
}

export function pullHeader(topic: string, overrides: Readonly<Record<string, string | number | boolean>> = {}) {
  return {
    consumerGroup: 'CG',
    topic,
    queueId: 0,
    queueOffset: 0,
    maxMsgNums: 32,
    sysFlag: 2 | 4,
    commitOffset: 0,
    suspendTimeoutMillis: 15_000,
    subscription: '*',
    subVersion: 0,
    ...overrides,
  }
}

/** A heartbeat body with one producer group and one consumer of `T`. */
export function heartbeatBody(clientID: string, group: string, overrides: Record<string, unknown> = {}): string {
  const subscription = { topic: 'T', subString: '*', tagsSet: [], codeSet: [], subVersion: 1, expressionType: 'TAG' }
  const consumer = {
    groupName: group,
    consumeType: 'CONSUME_PASSIVELY',
    messageModel: 'CLUSTERING',
    consumeFromWhere: 'CONSUME_FROM_FIRST_OFFSET',
    subscriptionDataSet: [subscription],
    unitMode: false,
    ...overrides,
  }
  return JSON.stringify({ clientID, producerDataSet: [{ groupName: 'PG' }], consumerDataSet: [consumer] })
}

/** Valid values for required header fields, for tests that care only about the topics and groups of a request. */
export const requiredFields: Readonly<Record<string, string>> = Object.fromEntries(
  `e f g h queueId queueOffset sysFlag flag bornTimestamp maxMsgNums commitOffset suspendTimeoutMillis subVersion invisibleTime pollTime
  bornTime initMode offset readQueueNums writeQueueNums perm producerGroup defaultTopic defaultTopicQueueNums tranStateTableOffset commitLogOffset
  commitOrRollback change id`
    .split(/\s+/)
    .map((name) => [name, '0'])
    .concat([['extraInfo', '0 0 0 0']]),
)
