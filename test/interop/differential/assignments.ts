/** Broker-side queue assignment, message request modes and long-polling POP requests. */
import { ask } from '../../../testkit/raw-request.ts'
import { parseJson } from '../../../testkit/json.ts'
import { pause } from '../support/scenario.ts'
import type { SeenFrame } from '../../../testkit/frames.ts'
import { asking, type Asking, type Place, type Step, variants } from './steps.ts'

interface Assigned {
  readonly messageQueueAssignments?: readonly {
    readonly mode: string
    readonly messageQueue: { readonly brokerName: string; readonly queueId: number }
  }[]
}

const assigned = ({ body }: SeenFrame): string =>
  body.length === 0
    ? 'no body'
    : (parseJson<Assigned>(body.toString())
        .messageQueueAssignments?.map(({ mode, messageQueue }) => `${messageQueue.queueId} ${mode}`)
        .toSorted()
        .join(', ') ?? 'no assignments')

interface Question {
  readonly topic?: string
  readonly consumerGroup?: string
  readonly clientId?: string
  readonly strategyName?: string
  readonly messageModel?: string
}

const question = (changes: Question = {}): { readonly body: string } => ({
  body: JSON.stringify({
    topic: '#topic',
    consumerGroup: '#shared',
    clientId: '$member',
    strategyName: 'AVG',
    messageModel: 'CLUSTERING',
    ...changes,
  }),
})
const sharing: Asking = { code: 400, tell: assigned, ...question() }

const mode = (changes: Readonly<Record<string, string | number>> = {}): { readonly body: string } => ({
  body: JSON.stringify({ topic: '#topic', consumerGroup: '#shared', mode: 'POP', popShareQueueNum: 0, ...changes }),
})

/** Starts a stock consumer and waits until the broker lists it. */
const joins: Step = {
  name: 'start a group member',
  async run(place: Place) {
    const [group, topic] = [place.name('shared'), place.name('topic')]
    await place.driver.call('push', { id: 'sharer', group, topic, instance: 'sharer' })
    for (let times = 0; times < 40; times++) {
      const { body } = await ask(place.address, 38, { consumerGroup: group })
      const [id] = body.length === 0 ? [] : parseJson<{ consumerIdList: string[] }>(body.toString()).consumerIdList
      if (id !== undefined) {
        place.notes.set('member', id)
        return 'registered'
      }
      await new Promise((resolve) => setTimeout(resolve, 250))
    }
    return 'not within 10 s'
  },
}

const leaves: Step = {
  name: 'stop the group member',
  async run({ driver }) {
    await driver.call('close', { id: 'sharer' })
    return 'stopped'
  },
}

const sharings: readonly Step[] = [
  asking('create a group for broker-side assignment', { code: 200, body: '{"groupName":"#shared"}' }),
  joins,
  ...variants(sharing, {
    'assignment for the only member': {},
    'assignment with AVG_BY_CIRCLE': question({ strategyName: 'AVG_BY_CIRCLE' }),
    'assignment with an unknown strategy': question({ strategyName: 'BY_MOON' }),
    'assignment for a non-member': question({ clientId: 'stranger' }),
    'assignment for an empty group': question({ consumerGroup: '#nobody' }),
    'assignment of an unknown topic': question({ topic: '#nowhere' }),
    'assignment of a nonexistent retry topic': question({ topic: '%RETRY%#nobody' }),
    'broadcast assignment': question({ messageModel: 'BROADCASTING' }),
    'broadcast assignment of an unknown topic': question({ messageModel: 'BROADCASTING', topic: '#nowhere' }),
    'assignment request without fields': { body: '{}' },
    'assignment request with malformed JSON': { body: '{' },
  }),
  ...variants(
    { code: 401 },
    {
      'set POP mode': mode(),
      'set POP mode for an unknown topic': mode({ topic: '#nowhere' }),
      'set POP mode for an unknown group': mode({ consumerGroup: '#outsiders' }),
      'set POP mode for a retry topic': mode({ topic: '%RETRY%#shared' }),
      'set an invalid request mode': mode({ topic: '#empty', mode: 'PRAY' }),
      'set a request mode without a body': {},
    },
  ),
  ...variants(sharing, {
    'assignment in POP mode': {},
    'assignment for a non-member in POP mode': question({ clientId: 'stranger' }),
  }),
  ...variants({ code: 401 }, { 'set POP mode with three shared queues': mode({ popShareQueueNum: 3 }) }),
  ...variants(sharing, { 'assignment in POP mode with shared queues': {} }),
  ...variants({ code: 401 }, { 'set PULL mode': mode({ mode: 'PULL' }) }),
  ...variants(sharing, { 'assignment after returning to PULL mode': {} }),
  leaves,
]

/** Polls POLLING_INFO until a POP request is held, or until its 2 s poll time has passed. */
async function onceOneWaits(address: string, about: Readonly<Record<string, string>>): Promise<SeenFrame> {
  for (const endMs = performance.now() + 2_000; ; await pause(50)) {
    const answer = await ask(address, 200_055, about)
    if (answer.extFields?.['pollingNum'] !== '0' || performance.now() > endMs) return answer
  }
}

const pollings: readonly Step[] = [
  ...variants(
    { code: 200_055, fields: { consumerGroup: '#poppers', topic: '#empty', queueId: 0 }, show: ['pollingNum'] },
    {
      'polling info without held requests': {},
      'polling info for an unknown topic': { fields: { topic: '#nowhere' }, show: [] },
      'polling info for a nonexistent queue': { fields: { queueId: 9 }, show: [] },
      'polling info for an unknown group': { fields: { consumerGroup: '#outsiders' } },
    },
  ),
  {
    name: 'polling info with one held request',
    async run(place) {
      const { address } = place
      const about = { consumerGroup: place.name('poppers'), topic: place.name('empty'), queueId: '0' }
      const time = { invisibleTime: '60000', pollTime: '2000', bornTime: String(Date.now()), initMode: '0' }
      const waiting = ask(address, 200_050, { ...about, ...time, maxMsgNums: '1', expType: 'TAG', exp: '*' })
      const [{ code, extFields }, popped] = await Promise.all([onceOneWaits(address, about), waiting])
      return `code=${code} pollingNum=${extFields?.['pollingNum']}; then ${popped.code}`
    },
  },
]

export const assignments: readonly Step[] = [...sharings, ...pollings]
