/** Topic and group attributes, and message type checks. */
import { sendRaw } from '../../../testkit/raw-request.ts'
import { sendFields } from './sends.ts'
import { rawRequest, type RawRequest, type StepContext, type Step, variants } from './steps.ts'

const createTopic: RawRequest = {
  code: 17,
  fields: {
    topic: '#attributed',
    defaultTopic: 'TBW102',
    readQueueNums: 1,
    writeQueueNums: 1,
    perm: 6,
    topicFilterType: 'SINGLE_TAG',
    topicSysFlag: 0,
    order: false,
  },
}
const withAttributes = (attributes: string, topic = '#attributed'): Partial<RawRequest> => ({
  fields: { topic, attributes },
})

const changes: readonly Step[] = variants(createTopic, {
  'remove an attribute from a new topic': withAttributes('-message.type'),
  'create a NORMAL topic': withAttributes('+message.type=NORMAL'),
  'change message.type': withAttributes('+message.type=FIFO'),
  'change message.type to an invalid value': withAttributes('+message.type=ANY'),
  'an attribute without a + or - prefix': withAttributes('message.type=NORMAL'),
  'an attribute without a value': withAttributes('+message.type'),
  'a duplicate attribute': withAttributes('+message.type=NORMAL,+message.type=FIFO'),
  'change queue.type': withAttributes('+queue.type=BatchCQ'),
  'remove an attribute that is not set': withAttributes('-cleanup.policy'),
  'remove message.type': withAttributes('-message.type'),
  'a topic with reserve.time': withAttributes('+reserve.time=5', '#reserved'),
  'a compacted topic': withAttributes('+cleanup.policy=COMPACTION', '#compacted'),
  'a BatchCQ topic': withAttributes('+queue.type=BatchCQ', '#batched'),
  'repeat queue.type': withAttributes('+queue.type=BatchCQ', '#batched'),
})

const groups: readonly Step[] = variants(
  { code: 200 },
  {
    'a group with an unknown attribute': { body: '{"groupName":"#attributed","attributes":{"+no.such":"1"}}' },
    'a group with an attribute of priority topics': {
      body: '{"groupName":"#attributed","attributes":{"+priority.factor":"1"}}',
    },
  },
)

const types = ['NORMAL', 'FIFO', 'DELAY', 'TRANSACTION', 'MIXED'] as const
/** The properties that identify each message type. */
const typeProperties = [
  '',
  '__SHARDINGKEY\u0001k\u0002',
  'DELAY\u00011\u0002',
  'TRAN_MSG\u0001true\u0002PGROUP\u0001g\u0002',
  '',
]

/** Collects the response code of each topic type for each message type. */
const typed: Step = {
  name: 'messages of every type to topics of every type',
  async run(context: StepContext) {
    const results: string[] = []
    for (const type of types) {
      const topic = context.name(`typed-${type.toLowerCase()}`)
      const request = { ...createTopic.fields, topic, attributes: `+message.type=${type}` }
      await sendRaw(context.address, 17, texts(request))
      const codes: number[] = []
      for (const mark of typeProperties.slice(0, 4)) {
        const fields = { ...sendFields, topic, properties: `UNIQ_KEY\u0001${type}${codes.length}\u0002${mark}` }
        codes.push((await sendRaw(context.address, 10, texts(fields), 'x')).code)
      }
      results.push(`${type} ${codes.join(',')}`)
    }
    return results.join('; ')
  },
}

function texts(fields: Readonly<Record<string, string | number | boolean>>): Record<string, string> {
  return Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, String(value)]))
}

const shown: Step = rawRequest('the remaining attributes of a topic', {
  code: 351,
  fields: { topic: '#attributed' },
  describe: ({ body }) => /"attributes":\{[^}]*\}/.exec(body.toString())?.[0] ?? 'none',
})

export const attributes: readonly Step[] = [...changes, shown, ...groups, typed]
