/** Pull, offset and query requests for the messages that `sends.ts` stored. */
import type { CapturedFrame } from '../../../testkit/frames.ts'
import { pullFields } from './pulls.ts'
import { recordsIn, describeRecords } from './records.ts'
import { rawRequest, type RawRequest, type Step, variants } from './steps.ts'

const bounds = ['nextBeginOffset', 'minOffset', 'maxOffset']

const pulling: RawRequest = {
  code: 11,
  fields: { ...pullFields, topic: '#topic', expressionType: 'TAG' },
  show: bounds,
  describe: ({ body }) => describeRecords(body),
}

const sql = (subscription: string): Partial<RawRequest> => ({ fields: { expressionType: 'SQL92', subscription } })

const pulls: readonly Step[] = variants(pulling, {
  'a pull from the start': {},
  'a pull of one message': { fields: { maxMsgNums: 1 } },
  'a pull of zero messages': { fields: { maxMsgNums: 0 } },
  'a pull of a negative number of messages': { fields: { maxMsgNums: -1 } },
  'a pull from the second message': { fields: { queueOffset: 1 } },
  'a pull from the end': { fields: { queueOffset: 3 } },
  'a pull from one beyond the end': { fields: { queueOffset: 4 } },
  'a pull from far beyond the end': { fields: { queueOffset: 4_000 } },
  'a pull from the maximum offset': { fields: { queueOffset: '9223372036854775807' } },
  'a pull from a negative offset': { fields: { queueOffset: -3 } },
  'a pull of a queue without messages': { fields: { topic: '#empty' } },
  'a pull of a nonexistent queue': { fields: { queueId: 9 } },
  'a pull of a negative queue': { fields: { queueId: -1 } },
  'a pull of an unknown topic': { fields: { topic: '#nowhere' } },
  'a pull of a write-only topic': { fields: { topic: '#writable' } },
  'a pull by a group with an illegal name': { fields: { consumerGroup: 'a b' } },
  'a pull by tag': { fields: { subscription: 'B' } },
  'a pull by two tags': { fields: { subscription: 'B || A' } },
  'a pull by an unmatched tag': { fields: { subscription: 'C' } },
  'a pull by a tag expression with only separators': { fields: { subscription: '||' } },
  'a pull without a subscription, by an empty group': { fields: { sysFlag: 0, consumerGroup: '#nobody' } },
  'a pull by SQL': sql("TAGS = 'B'"),
  'a pull by SQL without matches': sql('amount > 5'),
  'a pull by bad SQL': sql('amount >'),
  'a pull by an unknown kind of filter': { fields: { expressionType: 'XPATH', subscription: 'a' } },
  'a pull of the other queue': { fields: { queueId: 1 } },
  'a pull of a batch': {
    fields: { topic: '#batch' },
    describe: ({ body }) =>
      recordsIn(body)
        .map(
          (one) => `${one.body}@${one.queueOffset}/${one.sysFlag} ${[...one.properties.keys()].toSorted().join(',')}`,
        )
        .join('; '),
  },
  'a pull of the messages of batches by their tag': { fields: { topic: '#batch', subscription: 'B' } },
  'a pull of a batch sent without the batch flag': {
    fields: { topic: '#unsaid' },
    describe: ({ body }) => `${recordsIn(body).length} message`,
  },
  'a pull of compressed messages': {
    fields: { topic: '#squeezed' },
    describe: ({ body }) =>
      recordsIn(body)
        .map((one) => `${one.body} ${one.sysFlag.toString(16)}`)
        .join('; '),
  },
})

const queue = { topic: '#topic', queueId: 0 }
const offset: Pick<RawRequest, 'show'> = { show: ['offset'] }

const queueBounds: readonly Step[] = [
  ...variants(
    { code: 30, fields: queue, ...offset },
    {
      'the end of a queue': {},
      'the end of a nonexistent queue': { fields: { queueId: 9 } },
      'the end of a queue of an unknown topic': { fields: { topic: '#nowhere' } },
    },
  ),
  ...variants(
    { code: 31, fields: queue, ...offset },
    {
      'the start of a queue': {},
      'the start of a nonexistent queue': { fields: { queueId: 9 } },
      'the start of a queue of an unknown topic': { fields: { topic: '#nowhere' } },
    },
  ),
  ...variants(
    { code: 29, fields: { ...queue, timestamp: 0 }, ...offset },
    {
      'the offset at time zero': {},
      'the offset at a future time': { fields: { timestamp: 4_000_000_000_000 } },
      'the upper-bound offset at a future time': { fields: { timestamp: 4_000_000_000_000, boundaryType: 'UPPER' } },
      'the upper-bound offset at time zero': { fields: { boundaryType: 'upper' } },
      'the offset of a negative time': { fields: { timestamp: -1 } },
      'the offset of a time in a nonexistent queue': { fields: { queueId: 9, timestamp: 1 } },
      'the offset of a time in an unknown topic': { fields: { topic: '#nowhere', timestamp: 1 } },
    },
  ),
  ...variants(
    { code: 32, fields: queue },
    {
      'the store time of the first message': {
        describe: ({ extFields }) => String(Number(extFields?.['timestamp']) > 1_700_000_000_000),
      },
      'the store time in a nonexistent queue': { fields: { queueId: 9 }, show: ['timestamp'] },
      'the store time in an unknown topic': { fields: { topic: '#nowhere' }, show: ['timestamp'] },
      'the store time in a queue without messages': { fields: { topic: '#empty' }, show: ['timestamp'] },
    },
  ),
]

const committing: RawRequest = {
  code: 15,
  fields: { consumerGroup: '#group', topic: '#topic', queueId: 0, commitOffset: 2 },
}
const committed: RawRequest = {
  code: 14,
  fields: { consumerGroup: '#group', topic: '#topic', queueId: 0 },
  ...offset,
}

const consumers: readonly Step[] = [
  ...variants(committed, {
    'the offset of a group without commits': {},
    'the offset of a group without commits, with setZeroIfNotFound=false': { fields: { setZeroIfNotFound: false } },
    'the offset of an unknown group': { fields: { consumerGroup: '#nobody' } },
    'the offset in a nonexistent queue': { fields: { queueId: 9 } },
    'the offset in an unknown topic': { fields: { topic: '#nowhere' } },
  }),
  ...variants(committing, {
    'a commit': {},
    'a commit by an unknown group': { fields: { consumerGroup: '#strangers' } },
    'a commit in an unknown topic': { fields: { topic: '#nowhere' } },
    'a commit in a nonexistent queue': { fields: { queueId: 9 } },
    'a commit beyond the end': { fields: { commitOffset: 1_000, queueId: 1 } },
    'a commit of a non-numeric offset': { fields: { commitOffset: 'x' } },
    'a commit with a non-numeric queueId': { fields: { queueId: 'x' } },
    'a commit without an offset': { omit: ['commitOffset'] },
    'a commit without a queueId': { omit: ['queueId'] },
  }),
  ...variants(committed, {
    'the offset that was committed': {},
    'the offset that was committed beyond the end': { fields: { queueId: 1 } },
  }),
]

const cloning: RawRequest = {
  code: 314,
  fields: { srcGroup: '#group', destGroup: '#clones', topic: '#topic', offline: true },
}

const clones: readonly Step[] = [
  ...variants(cloning, {
    'offsets are cloned': {},
    'offsets are cloned with offline=false': { fields: { offline: false, destGroup: '#clones-online' } },
    'offsets of a group without commits are cloned': {
      fields: { srcGroup: '#nobody', destGroup: '#clones-of-none' },
    },
    'offsets in an unknown topic are cloned': { fields: { topic: '#nowhere' } },
    'offsets in all topics are cloned': { fields: { topic: '', destGroup: '#clones-of-all' } },
    'offsets are cloned to a group with an illegal name': { fields: { destGroup: 'a b' } },
    'offsets are cloned from an empty group name': { fields: { srcGroup: '' } },
  }),
  ...variants(committed, {
    'an offset that was cloned': { fields: { consumerGroup: '#clones' } },
    'an offset cloned with offline=false': { fields: { consumerGroup: '#clones-online' } },
    'an offset cloned from a group without commits': {
      fields: { consumerGroup: '#clones-of-none', setZeroIfNotFound: false },
    },
    'an offset that was cloned in all topics': {
      fields: { consumerGroup: '#clones-of-all', setZeroIfNotFound: false },
    },
  }),
]

const describeOffsets = ({ body }: CapturedFrame): string =>
  [...body.toString().matchAll(/"queueId":(\d+)[^}]*\}:(-?\d+)/g)]
    .map(([, queueId, to]) => `${queueId}@${to}`)
    .toSorted()
    .join(' ')

const resets: readonly Step[] = [
  rawRequest('create a group for offset resets', { code: 200, body: '{"groupName":"#movers"}' }),
  ...variants(committing, { 'commit before the resets': { fields: { consumerGroup: '#movers', commitOffset: 1 } } }),
  ...variants(
    {
      code: 222,
      fields: { group: '#movers', topic: '#topic', timestamp: -1, isForce: true },
      describe: describeOffsets,
    },
    {
      'reset to the end': {},
      'reset to time zero': { fields: { timestamp: 0 } },
      'reset to a future time': { fields: { timestamp: 4_000_000_000_000 } },
      'reset to time zero without force': { fields: { timestamp: 0, isForce: false } },
      'reset to an offset': { fields: { queueId: 0, offset: 2 } },
      'reset one queue to its end': { fields: { queueId: 0, offset: -1 } },
      'reset far beyond the end': { fields: { queueId: 0, offset: 99 } },
      'reset to one past the end': { fields: { queueId: 0, offset: 4 } },
      'reset to a negative offset': { fields: { queueId: 0, offset: -2 } },
      'reset an unknown group': { fields: { group: '#nobody-moves' } },
    },
  ),
  ...variants(committed, { 'the offset after all resets': { fields: { consumerGroup: '#movers' } } }),
]

const litePulls: readonly Step[] = variants(
  { ...pulling, code: 361 },
  {
    'a lite pull from the start': {},
    'a lite pull with the flags of a lite consumer': { fields: { sysFlag: 20, expressionType: '' } },
    'a lite pull of one message': { fields: { maxMsgNums: 1 } },
    'a lite pull from the end': { fields: { queueOffset: 3 } },
    'a lite pull from far beyond the end': { fields: { queueOffset: 4_000 } },
    'a lite pull from a negative offset': { fields: { queueOffset: -3 } },
    'a lite pull of a nonexistent queue': { fields: { queueId: 9 } },
    'a lite pull of an unknown topic': { fields: { topic: '#nowhere' } },
    'a lite pull by an unknown group': { fields: { consumerGroup: '#lite-strangers' } },
    'a lite pull by tag': { fields: { subscription: 'B' } },
    'a lite pull without a subscription, by an empty group': {
      fields: { sysFlag: 0, consumerGroup: '#nobody' },
    },
  },
)

const querying: RawRequest = {
  code: 12,
  fields: { topic: '#topic', key: 'k1', maxNum: 10, beginTimestamp: 0, endTimestamp: 4_000_000_000_000 },
  describe: ({ body }) => describeRecords(body),
}

const queries: readonly Step[] = [
  ...variants(querying, {
    'a query by key': {},
    'a query by the second of two keys': { fields: { key: 'k2' } },
    'a query by unique key': { fields: { key: 'U1', _UNIQUE_KEY_QUERY: true } },
    'a query limited to one of three matches': { fields: { maxNum: 1 } },
    'a query by an unknown key': { fields: { key: 'nobody' } },
    'a query outside the time range': { fields: { endTimestamp: 1 } },
    'a query in an unknown topic': { fields: { topic: '#nowhere' } },
    'a query for zero messages': { fields: { maxNum: 0 } },
    'a query for a negative number': { fields: { maxNum: -1 } },
    'a query for a thousand': { fields: { maxNum: 1_000 } },
    'a query with a reversed time range': { fields: { beginTimestamp: 4_000_000_000_000, endTimestamp: 0 } },
    'a query with the maximum end time': { fields: { endTimestamp: '9223372036854775807' } },
    'a query by key with indexType K': { fields: { indexType: 'K' } },
    'a query by unique key with indexType U': { fields: { key: 'U2', indexType: 'U' } },
    'a query by tag': { fields: { key: 'A', indexType: 'T' } },
    'a query by tag limited to one match': { fields: { key: 'A', indexType: 'T', maxNum: 1 } },
    'a query by an unmatched tag': { fields: { key: 'k1', indexType: 'T' } },
    'a query for a tag in the key index': { fields: { key: 'A' } },
    'a query with an invalid indexType': { fields: { indexType: 'X' } },
    'a query by both of two keys': { fields: { key: 'k1 k2' } },
    'a query by an empty key': { fields: { key: '' } },
    'a query for a message of a batch': { fields: { topic: '#batch', key: 'b2' } },
    'a query by the key of messages of a batch': { fields: { topic: '#batch', key: 'kb' } },
    'a query by the tag of messages of a batch': { fields: { topic: '#batch', key: 'B', indexType: 'T' } },
    'a query for a half message': { fields: { topic: 'RMQ_SYS_TRANS_HALF_TOPIC', key: 'pending' } },
    'a query for a delay-level message': { fields: { topic: 'SCHEDULE_TOPIC_XXXX', key: 'D1' } },
    'a query for a timer message': { fields: { topic: 'rmq_sys_wheel_timer', key: 'M1' } },
  }),
  ...variants(
    { code: 33 },
    {
      'a view beyond the end of the log': { fields: { offset: '99999999999' } },
      'a view at a negative offset': { fields: { offset: -1 } },
    },
  ),
]

export const reads: readonly Step[] = [
  ...pulls,
  ...litePulls,
  ...queueBounds,
  ...consumers,
  ...clones,
  ...resets,
  ...queries,
]
