/** PULL_MESSAGE fields that read a whole queue. The caller adds the topic. */
export const pullFields = {
  consumerGroup: '#group',
  queueId: 0,
  queueOffset: 0,
  maxMsgNums: 32,
  // The request carries a subscription and does not long-poll.
  sysFlag: 4,
  commitOffset: 0,
  suspendTimeoutMillis: 0,
  subscription: '*',
  subVersion: 0,
}
