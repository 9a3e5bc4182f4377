/** The input with which each route of the HTTP API is measured. */
import { type Input, requestOf, type RouteName } from '../../src/http-api/api/routes.ts'
import { BROKER, type Fixtures, given, type Job, KEY, LITE_READER, PASSWORD, READER, SCRIPT, WIDE } from './fixtures.ts'

async function request<Name extends RouteName>(f: Fixtures, name: Name, input: Input<Name>): Promise<string> {
  const { url, ...init } = requestOf(name, input)
  const response = await fetch(f.consoleUrl + url, init)
  const text = await response.text()
  if (!response.ok) throw new Error(`${response.status} ${text}`)
  return text
}

const route = <Name extends RouteName>(
  name: Name,
  input: Input<Name> | ((f: Fixtures) => Input<Name> | Promise<Input<Name>>),
): [Name, Job] => [
  name,
  given(
    (f) => (typeof input === 'function' ? input(f) : input),
    (made, f) => request(f, name, made),
  ),
]

const broker = BROKER
const topic = WIDE
const group = READER
const newGroup = async (f: Fixtures) => ({ group: await f.group() })
const rule = async (f: Fixtures) => ({ username: await f.user(), resource: 'Topic:topic0' })
const receiver = async (f: Fixtures) => ({ topic: await f.topic(), group: f.groupName(), from: 'first' as const })

export const httpJobs: Readonly<Record<string, Job>> = Object.fromEntries([
  route('getCluster', {}),
  route('getSeries', {}),
  route('listEvents', {}),
  route('listProducers', {}),
  route('listConnections', {}),
  route('listAudit', {}),
  route('transferLeader', (f) => ({ broker, to: f.follower() })),
  route('setMode', { broker, flush: 'sync' }),
  route('getMembers', { broker }),
  route('getUsage', { broker }),
  route('getRetention', { broker }),
  route('getConfig', { broker }),
  route('updateConfig', { broker, settings: { fileReservedTime: '100' } }),
  route('listTopics', {}),
  route('createTopic', (f) => ({ topic: f.topicName(), queues: f.size })),
  route('getTopic', { topic }),
  route('getTopicSeries', { topic }),
  route('updateTopic', async (f) => ({ topic: await f.topic(), queues: f.size, confirm: true })),
  route('purgeTopic', async (f) => ({ topic: await f.topic() })),
  route('deleteTopic', async (f) => ({ topic: await f.topic() })),
  route('listGroups', {}),
  route('createGroup', (f) => ({ group: f.groupName() })),
  route('getGroup', { group }),
  route('getGroupDiagnosis', { group }),
  route('listStuckQueues', { group }),
  route('getGroupSeries', { group }),
  route('updateGroup', async (f) => ({ group: await f.group(), retryMaxTimes: 3 })),
  route('deleteGroup', newGroup),
  route('getGroupClients', async (f) => ({ group: await f.member() })),
  route('listLiteTopics', { group: LITE_READER }),
  route('getGroupFilter', async (f) => ({ group: await f.filtered() })),
  route('setGroupFilter', async (f) => ({ group: await f.group(), source: SCRIPT })),
  route('deleteGroupFilter', async (f) => ({ group: await f.filtered() })),
  route('previewReset', { group, topic, to: 'last' }),
  route('resetOffsets', async (f) => ({ group: await f.group(), topic, to: 'last' as const })),
  route('skipMessage', async (f) => ({ group: await f.group(), topic, broker, queueId: 0, queueOffset: 0 })),
  route('listDeadLetters', { group }),
  route('resendDeadLetters', async (f) => ({ group: await f.letters() })),
  route('sendMessage', { topic: 'topic0', body: 'x' }),
  route('receiveMessages', receiver),
  route('ackMessage', async (f) => {
    const input = await receiver(f)
    const [, receipt = ''] = /"receipt":"([^"]+)"/.exec(await request(f, 'receiveMessages', input)) ?? []
    return { topic: input.topic, group: input.group, receipt }
  }),
  route('searchMessages', { topic, key: KEY }),
  route('scanMessages', { topic, text: 'absent' }),
  route('tailMessages', { topic }),
  route('getMessage', { topic, broker, queueId: 0, queueOffset: 0 }),
  route('getTrace', (f) => ({ topic, id: f.messageId })),
  route('getMessageStatus', (f) => ({ topic, id: f.messageId })),
  route('listScheduled', {}),
  route('listTransactions', {}),
  route('listUsers', {}),
  route('createUser', (f) => ({ username: f.name(), password: PASSWORD })),
  route('updateUser', async (f) => ({ username: await f.user(), enabled: false })),
  route('deleteUser', async (f) => ({ username: await f.user() })),
  route('setAclRule', async (f) => ({ ...(await rule(f)), actions: ['Sub' as const], decision: 'Allow' as const })),
  route('updateAclRule', async (f) => ({ ...(await rule(f)), decision: 'Deny' as const })),
  route('deleteAclRule', rule),
  route('listQuotas', {}),
  route('setQuota', (f) => ({ type: 'topic' as const, name: f.name(), messagesPerSecond: 1 })),
  route('deleteQuota', async (f) => ({ type: 'topic' as const, name: await f.quota() })),
  route('listMirrors', {}),
  route('listMqttSessions', {}),
  route('getDrain', { broker }),
  route('startDrain', (f) => ({ broker: f.drainable(), force: true, confirm: true })),
  route('cancelDrain', async (f) => ({ broker: await f.drained(), confirm: true })),
])
