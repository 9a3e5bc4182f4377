/** Half messages and valid and invalid END_TRANSACTION requests. */
import type { CapturedFrame } from '../../../testkit/frames.ts'
import { pullFields } from './pulls.ts'
import { recordsIn } from './records.ts'
import { sendFields } from './sends.ts'
import { rawRequest, type RawRequest, type StepContext, type Step, variants } from './steps.ts'

const properties = (id: string): string =>
  `UNIQ_KEY\u0001${id}\u0002TRAN_MSG\u0001true\u0002PGROUP\u0001differential\u0002`

/** A half message older than the retention time would be discarded by the first check, which may run before its end. */
const bornTimestamp = Date.now()

/** Sends a half message and saves its offset and queueOffset as `$NAME-log` and `$NAME-queue`. */
function half(name: string): Step {
  return rawRequest(`half message ${name}`, {
    code: 10,
    fields: { ...sendFields, topic: '#transacted', sysFlag: 4, bornTimestamp, properties: properties(name) },
    body: name,
    show: ['queueId', 'transactionId'],
    describe: ({ extFields }: CapturedFrame, { notes }: StepContext) => {
      notes.set(`${name}-log`, String(BigInt(`0x${extFields?.['msgId']?.slice(-16) ?? 0}`)))
      notes.set(`${name}-queue`, extFields?.['queueOffset'] ?? '')
      return ''
    },
  })
}

const COMMIT = 8
const ROLLBACK = 12

function ending(name: string, commitOrRollback: number): RawRequest {
  return {
    code: 37,
    // A stock broker does not respond to the state UNKNOWN.
    timeoutMs: commitOrRollback === 0 ? 5_000 : undefined,
    fields: {
      producerGroup: 'differential',
      topic: '#transacted',
      tranStateTableOffset: `$${name}-queue`,
      commitLogOffset: `$${name}-log`,
      commitOrRollback,
      fromTransactionCheck: false,
      msgId: name,
      transactionId: name,
    },
  }
}

/** These run before any END_TRANSACTION, so that the half queue offsets are equal on both brokers. */
export const halfMessages: readonly Step[] = [
  rawRequest('a topic for transactions is created', {
    code: 17,
    fields: {
      topic: '#transacted',
      defaultTopic: 'TBW102',
      readQueueNums: 1,
      writeQueueNums: 1,
      perm: 6,
      topicFilterType: 'SINGLE_TAG',
      topicSysFlag: 0,
      order: false,
    },
  }),
  ...['committed', 'revoked', 'guarded', 'pending'].map(half),
]

export const ends: readonly Step[] = [
  ...variants(ending('guarded', COMMIT), {
    'end a transaction as another group': { fields: { producerGroup: 'strangers' } },
    'end a transaction with another queueOffset': { fields: { tranStateTableOffset: '$committed-queue' } },
    'end a transaction with an offset beyond the log': { fields: { commitLogOffset: '$guarded-log0' } },
    'end a transaction with the offset of another message': { fields: { commitLogOffset: 0 } },
    'end a transaction with a negative offset': { fields: { commitLogOffset: -1 } },
    'end a transaction without an offset': { fields: { commitLogOffset: '' } },
    'end a transaction with another message id': { fields: { msgId: 'another', transactionId: 'another' } },
  }),
  ...variants(ending('committed', COMMIT), { 'commit a half message': {}, 'the same commit again': {} }),
  ...variants(ending('committed', ROLLBACK), { 'a rollback after the commit': {} }),
  ...variants(ending('revoked', ROLLBACK), { 'roll back a half message': {}, 'the same rollback again': {} }),
  ...variants(ending('revoked', COMMIT), { 'a commit after the rollback': {} }),
  ...variants(ending('pending', 0), {
    'end a transaction with state UNKNOWN': {},
    'end a transaction with an invalid state': { fields: { commitOrRollback: 5 } },
  }),
  rawRequest('the messages after all transactions', {
    code: 11,
    fields: { ...pullFields, topic: '#transacted' },
    describe: ({ body }) =>
      recordsIn(body)
        .map((one) => `${one.body}@${one.queueOffset} ${[...one.properties.keys()].toSorted().join(',')}`)
        .join('; '),
  }),
]
