import { expect, test } from 'vitest'
import { silentLog } from '../../../../src/lib/log.ts'
import { RaftmqCode, RequestCode } from '../../../../src/remoting/codes.ts'
import { Fields } from '../../../../src/remoting/fields.ts'
import { EmptyHeader } from '../../../../src/remoting/header.ts'
import { route } from '../../../../src/remoting/route.ts'
import { askedRights } from '../../../../src/gateway/remoting/required-permissions.ts'
import { tellingChanges } from '../../../../src/gateway/remoting/processors/audit-log.ts'
import { createHarness } from './harness.ts'

const topic = { topic: 'T', defaultTopic: 'TBW102', readQueueNums: 4, writeQueueNums: 4, perm: 6 }
const reset = { group: 'G', topic: 'T', timestamp: -1 }

test.each([
  [17, topic, '', 'a topic was created or changed', { topic: 'T', writeQueueNums: '4' }],
  [
    18,
    {},
    { topicConfigList: [{ topicName: 'A' }, { topicName: 'B' }] },
    'topics were created or changed',
    { topics: 2 },
  ],
  [215, { topic: 'T' }, '', 'a topic was deleted', { topic: 'T' }],
  [200, {}, { groupName: 'G' }, 'a group was created or changed', { group: 'G' }],
  [225, {}, { groupConfigList: [{ groupName: 'G' }] }, 'groups were created or changed', { groups: 1 }],
  [207, { groupName: 'G' }, '', 'a group was deleted', { groupName: 'G' }],
  [222, reset, '', 'offsets of a group were reset', { group: 'G', topic: 'T', timestamp: '-1' }],
  [353, { group: 'G', topic: 'T', readable: false }, '', 'a group may read a topic, or not', { readable: 'false' }],
  [
    401,
    {},
    { consumerGroup: 'G', topic: 'T', mode: 'POP' },
    'a group gets its messages in another way',
    { mode: 'POP' },
  ],
  [25, {}, 'fileReservedTime=48\n', 'the configuration was changed', { to: 'fileReservedTime=48' }],
  [3001, { username: 'u' }, { username: 'u', password: 'secret' }, 'a user was created', { username: 'u' }],
])('request %i is told in the log, with who asked', async (code, header, body, text, fields) => {
  const told: { readonly text: string; readonly fields: object }[] = []
  const harness = createHarness({ log: { ...silentLog, info: (fields, text) => void told.push({ text, fields }) } })
  await harness.ask(17, topic)
  await harness.ask(200, {}, JSON.stringify({ groupName: 'G' }))
  told.length = 0
  const asked = { ...header, AccessKey: 'admin' }
  expect(await harness.ask(code, asked, typeof body === 'string' ? body : JSON.stringify(body))).toMatchObject({
    code: 0,
  })
  expect(told).toMatchObject([{ text, fields: { client: harness.origin.remoteAddress, user: 'admin', ...fields } }])
  expect(JSON.stringify(told)).not.toContain('secret')
})

test('what was refused, or only looked at, is not told', async () => {
  const told: string[] = []
  const harness = createHarness({ log: { ...silentLog, info: (_, text) => void told.push(text) } })
  await harness.ask(200, {}, JSON.stringify({ groupName: 'G' }))
  expect(await harness.ask(215, { topic: 'TBW102' })).not.toMatchObject({ code: 0 })
  expect(await harness.ask(353, { group: 'G', topic: 'T' })).toMatchObject({ code: 0 })
  expect(told).toEqual(['a group was created or changed'])
})

test('all that takes the right to change the cluster is told, but for what changes nothing, and for a slave that joins', () => {
  const untold = Object.entries({ ...RequestCode, ...RaftmqCode }).filter(([, code]) => {
    const row = route({ code, request: EmptyHeader, handle: () => undefined })
    return tellingChanges(row, silentLog) === row && changesCluster(code)
  })
  const names = untold.map(([name]) => name).sort()
  expect(names).toEqual(['CLEAN_EXPIRED_CONSUMEQUEUE', 'CLEAN_UNUSED_TOPIC', 'JOIN_MASTER', 'POP_ROLLBACK'])
})

function changesCluster(code: number): boolean {
  try {
    const asked = askedRights({ code, fields: Fields.ofRecord({}), body: Buffer.alloc(0) }, 'c') ?? []
    return asked.some(({ type, actions }) => type === 'Cluster' && actions.includes('Update'))
  } catch {
    // Its body names the topics or groups that it is about.
    return false
  }
}
