/** Where RaftMQ deliberately does something else than a stock broker: by the name of the step. */

export interface Difference {
  /** The words of `docs/compatibility.md` that say so. */
  readonly documented: string
  readonly stock: string
  readonly here: string
}

const nowhere = 'queueId=- queueOffset=- transactionId=-'
const unreadable = 'an expression that cannot be read is refused with code 23 also when it comes with a pull'
const passed = 'code=0 nextBeginOffset=3 minOffset=0 maxOffset=3 messages=[one@0 two@1 three@2]'
const refused = 'code=23 nextBeginOffset=- minOffset=- maxOffset=- messages=[]'
/** A message as its transaction leaves it. */
const ended = (text: string): string => `${text} CLUSTER,MSG_REGION,PGROUP,TRACE_ON,TRAN_MSG,UNIQ_KEY,__transactionId__`

const unknownAttribute: Difference = {
  documented: 'Attributes of what is not there are refused (code 1)',
  stock: 'code=0',
  here: 'code=1',
}

const emptyQueue: Difference = {
  documented: 'A group without an offset in an empty queue gets the queue’s start',
  stock: 'code=22 offset=-',
  here: 'code=0 offset=0',
}

export const differences: Readonly<Record<string, Difference>> = {
  'the offset in a queue that is none': emptyQueue,
  'the offset in an unknown topic': emptyQueue,
  'a negative number of redeliveries': {
    documented: 'A send with a negative `reconsumeTimes` is refused (code 29)',
    stock: 'code=0 queueId=0 queueOffset=0 transactionId=U1',
    here: `code=29 ${nowhere}`,
  },
  'a timer of four days': {
    documented: 'Up to 366 days (`timerMaxDelaySec`; RocketMQ: 3 days)',
    stock: `code=13 ${nowhere}`,
    here: 'code=0 queueId=0 queueOffset=1 transactionId=M3',
  },
  'a batch of none': {
    documented: 'A batch that cannot be read, is too large, or holds nothing, is refused with code 13',
    stock: `code=1 ${nowhere}`,
    here: `code=13 ${nowhere}`,
  },
  'a batch that ends in the middle': {
    documented: 'A batch that cannot be read, is too large, or holds nothing, is refused with code 13',
    stock: `code=1 ${nowhere}`,
    here: `code=13 ${nowhere}`,
  },
  'a message without a body': {
    documented: 'A message may be without a body; RocketMQ takes such ones in batches alone',
    stock: `code=1 ${nowhere}`,
    here: 'code=0 queueId=0 queueOffset=0 transactionId=U1',
  },
  'a batch of more than 4 MiB': {
    documented: 'A batch that cannot be read, is too large, or holds nothing, is refused with code 13',
    stock: `code=1 ${nowhere}`,
    here: `code=13 ${nowhere}`,
  },
  'a pop of none': {
    documented: 'A pop of no message is refused (code 29)',
    stock: 'code=210 messages=[]',
    here: 'code=29 messages=[]',
  },
  'a pop of a negative number': {
    documented: 'A pop of no message is refused (code 29)',
    stock: 'code=1 messages=[]',
    here: 'code=29 messages=[]',
  },
  'a pop that was asked for long ago': {
    documented: 'How long it waits counts from its arrival, not by its client’s clock',
    stock: 'code=210 messages=[]',
    here: 'code=0 messages=[one@0 two@1]',
  },
  'a pop by tag': {
    documented: 'A receipt begins with the first message that was given, not with the first that was looked at',
    stock: 'code=0 restNum=0 startOffsetInfo=0 0 0 msgOffsetInfo=0 0 1 messages=[two@1]',
    here: 'code=0 restNum=0 startOffsetInfo=0 0 1 msgOffsetInfo=0 0 1 messages=[two@1]',
  },
  'a pop by SQL': {
    documented: 'A receipt begins with the first message that was given, not with the first that was looked at',
    stock: 'code=0 restNum=0 invisibleTime=60000 startOffsetInfo=0 0 0 msgOffsetInfo=0 0 1 messages=[two@1]',
    here: 'code=0 restNum=0 invisibleTime=60000 startOffsetInfo=0 0 1 msgOffsetInfo=0 0 1 messages=[two@1]',
  },
  'what was popped and not acknowledged comes again': {
    documented: 'A message comes again as its record in the retry topic, without the topic rewritten',
    stock:
      '1 0 0 1 0 0 forgotten 1 true 1ST_POP_TIME,CLUSTER,KEYS,MSG_REGION,ORIGIN_GROUP,POP_CK,TAGS,TRACE_ON,UNIQ_KEY',
    here: '1 0 0 1 0 0 forgotten 1 false 1ST_POP_TIME,CLUSTER,KEYS,MSG_REGION,ORIGIN_GROUP,RETRY_TOPIC,TAGS,TRACE_ON,UNIQ_KEY',
  },
  'a notification by a tag that none has': {
    documented: 'A notification (200054) counts messages that its filter does not want',
    stock: 'code=0 hasMsg=false',
    here: 'code=0 hasMsg=true',
  },
  'a topic that is compacted': unknownAttribute,
  'a topic of batches': unknownAttribute,
  'a group with an attribute of priority topics': unknownAttribute,
  'a pull by bad SQL': { documented: unreadable, stock: passed, here: refused },
  'a pull by an unknown kind of filter': { documented: unreadable, stock: passed, here: refused },
  'offsets of a queue that is none are reset': {
    documented: 'A queue that the topic has not is refused (code 1)',
    here: 'code=1',
    stock: 'code=0',
  },
  'an end that ends nothing': {
    documented: 'A 37 of a state that ends nothing is answered with success, where RocketMQ keeps silent',
    stock: 'failed: Error: the broker did not answer 37 within 5 s',
    here: 'code=0',
  },
  'what the transactions left': {
    documented: 'A repeated end is answered with success and stores nothing; RocketMQ stores the message once more',
    stock: `code=0 ${['guarded@0', 'committed@1', 'committed@2', 'revoked@3'].map(ended).join('; ')}`,
    here: `code=0 ${['guarded@0', 'committed@1'].map(ended).join('; ')}`,
  },
  'offsets are cloned to a group with an illegal name': {
    documented: 'Offsets are not cloned to a group with an illegal name (314, code 26)',
    stock: 'code=0',
    here: 'code=26',
  },
  'an offset that was cloned in all topics': {
    documented: '314 without a topic clones the offsets of all topics; RocketMQ’s clones none',
    stock: 'code=22 offset=-',
    here: 'code=0 offset=2',
  },
  'a group is to do what is none': {
    documented: 'A mode that is neither PULL nor POP is refused (401, code 29)',
    stock: 'code=0',
    here: 'code=29',
  },
}
