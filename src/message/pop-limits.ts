/** Limits of POP that clients and brokers share. */

/** RocketMQ's limit for `maxMsgNums` in POP_MESSAGE. */
export const STOCK_POP_MESSAGES_MAX = 32
/** The limit for `raftmqMaxMsgNums`, which RocketMQ ignores. */
export const POP_MESSAGES_MAX = 16_384
/** Messages that one pop takes from one queue, and the length of a bit set in BATCH_ACK_MESSAGE. */
export const CHECKPOINT_MESSAGES_MAX = 4_096
/** Messages in one BATCH_ACK_MESSAGE, which bounds what its bit sets expand to. */
export const BATCH_ACK_MESSAGES_MAX = 131_072
