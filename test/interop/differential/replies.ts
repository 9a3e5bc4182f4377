/** Raw SEND_REPLY_MESSAGE requests for connected and unknown requesters. */
import { sendRaw } from '../../../testkit/raw-request.ts'
import { parseJson } from '../../../testkit/json.ts'
import { sendFields, shortened } from './sends.ts'
import { type RawRequest, type Step, variants } from './steps.ts'

const to = (client: string): string =>
  `REPLY_TO_CLIENT\u0001${client}\u0002CORRELATION_ID\u0001none\u0002MSG_TYPE\u0001reply\u0002`

const fields = { ...sendFields, topic: '#replies', properties: to('nobody') }
const replying: RawRequest = { code: 324, fields, body: 'reply', show: ['queueId', 'queueOffset'] }

const requester: Step = {
  name: 'start a requester',
  async run(context) {
    const { address, driver, notes } = context
    const group = context.name('requesters')
    await driver.call('producer', { id: 'requester', group })
    for (let attempt = 0; attempt < 40; attempt++) {
      // A producer registers its group with its first heartbeat.
      await driver
        .send('requester', { topic: context.name('replies'), body: 'first', shards: 1 })
        .catch(() => undefined)
      const { code, body } = await sendRaw(address, 204, { producerGroup: group })
      if (code === 0) {
        const [connection] = parseJson<{ connectionSet: { clientId: string }[] }>(body.toString()).connectionSet
        notes.set('requester', connection?.clientId ?? '')
        return 'registered'
      }
      await new Promise((resolve) => setTimeout(resolve, 250))
    }
    return 'not within 10 s'
  },
}

export const replies: readonly Step[] = [
  ...variants(
    { code: 17 },
    {
      'a topic for replies is created': {
        fields: {
          topic: '#replies',
          defaultTopic: 'TBW102',
          readQueueNums: 1,
          writeQueueNums: 1,
          perm: 6,
          topicFilterType: 'SINGLE_TAG',
          topicSysFlag: 0,
          order: false,
        },
      },
    },
  ),
  requester,
  ...variants(
    { ...replying, show: ['queueId'] },
    {
      'a reply': { fields: { properties: to('$requester') } },
      'a reply to any queue': { fields: { properties: to('$requester'), queueId: -1 } },
      'a reply with the V2 header': { code: 325, fields: shortened({ ...fields, properties: to('$requester') }) },
    },
  ),
  ...variants(
    { ...replying, show: [] },
    {
      'a reply to an unknown client': {},
      'a reply without REPLY_TO_CLIENT': { fields: { properties: 'UNIQ_KEY\u0001R1\u0002' } },
      'a reply to a nonexistent queue': { fields: { queueId: 9 } },
      'a reply that auto-creates its topic': { fields: { topic: '#replied' } },
      'a reply whose topic cannot be auto-created': { fields: { topic: '#unmade', defaultTopic: 'NoSuch' } },
      'a reply in a topic with an illegal name': { fields: { topic: 'a b' } },
      'a reply in a read-only topic': { fields: { topic: '#readable' } },
      'a reply in the schedule topic': { fields: { topic: 'SCHEDULE_TOPIC_XXXX' } },
    },
  ),
  ...variants({ ...replying, show: [], code: 325, fields: {} }, { 'a reply with a V2 header without a topic': {} }),
]
