/** Topic and group attributes, and message type checks. */
import { ask } from '../../../testkit/raw-request.ts'
import { sendFields } from './sends.ts'
import { asking, type Asking, type Place, type Step, variants } from './steps.ts'

const making: Asking = {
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
const having = (attributes: string, topic = '#attributed'): Partial<Asking> => ({ fields: { topic, attributes } })

const changes: readonly Step[] = variants(making, {
  'remove an attribute from a new topic': having('-message.type'),
  'create a NORMAL topic': having('+message.type=NORMAL'),
  'change message.type': having('+message.type=FIFO'),
  'change message.type to an invalid value': having('+message.type=ANY'),
  'an attribute without a + or - prefix': having('message.type=NORMAL'),
  'an attribute without a value': having('+message.type'),
  'a duplicate attribute': having('+message.type=NORMAL,+message.type=FIFO'),
  'change queue.type': having('+queue.type=SimpleCQ'),
  'remove an attribute that is not set': having('-cleanup.policy'),
  'remove message.type': having('-message.type'),
  'a topic with reserve.time': having('+reserve.time=5', '#reserved'),
  'a compacted topic': having('+cleanup.policy=COMPACTION', '#compacted'),
  'a BatchCQ topic': having('+queue.type=BatchCQ', '#batched'),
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
const marks = [
  '',
  '__SHARDINGKEY\u0001k\u0002',
  'DELAY\u00011\u0002',
  'TRAN_MSG\u0001true\u0002PGROUP\u0001g\u0002',
  '',
]

/** Collects the response code of each topic type for each message type. */
const typed: Step = {
  name: 'messages of every type to topics of every type',
  async run(place: Place) {
    const told: string[] = []
    for (const type of types) {
      const topic = place.name(`typed-${type.toLowerCase()}`)
      const made = { ...making.fields, topic, attributes: `+message.type=${type}` }
      await ask(place.address, 17, texts(made))
      const codes: number[] = []
      for (const mark of marks.slice(0, 4)) {
        const fields = { ...sendFields, topic, properties: `UNIQ_KEY\u0001${type}${codes.length}\u0002${mark}` }
        codes.push((await ask(place.address, 10, texts(fields), 'x')).code)
      }
      told.push(`${type} ${codes.join(',')}`)
    }
    return told.join('; ')
  },
}

function texts(fields: Readonly<Record<string, string | number | boolean>>): Record<string, string> {
  return Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, String(value)]))
}

const shown: Step = asking('the remaining attributes of a topic', {
  code: 351,
  fields: { topic: '#attributed' },
  tell: ({ body }) => /"attributes":\{[^}]*\}/.exec(body.toString())?.[0] ?? 'none',
})

export const attributes: readonly Step[] = [...changes, shown, ...groups, typed]
