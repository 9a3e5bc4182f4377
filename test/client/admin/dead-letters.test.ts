import { expect, test } from 'vitest'
import { AdminConnection } from '../../../src/client/admin/connection.ts'
import { DeadLetters } from '../../../src/client/admin/dead-letters.ts'
import { SysFlag } from '../../../src/message/sys-flag.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { FakeCluster } from '../../support/fake-broker.ts'
import { opened } from '../../support/open.ts'

const from = (id: string): string => `UNIQ_KEY\u0001${id}\u0002DLQ_ORIGIN_TOPIC\u0001T`

test('a dead letter whose body cannot be read is named, and keeps back none behind it', async () => {
  const fake = opened(await FakeCluster.start())
  fake.createTopic('%DLQ%G', 1)
  // The group under which it is remembered how far they were sent again.
  fake.fault = ({ code }) => (code === RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP ? { code: 0 } : undefined)
  fake.put('%DLQ%G', 0, 'no zlib', from('A'), { sysFlag: SysFlag.compressed })
  fake.put('%DLQ%G', 0, 'good', from('B'))
  const letters = new DeadLetters(opened(new AdminConnection({ namesrv: fake.namesrv })), 'G')
  const sent: string[] = []
  const send = ({ body }: { body: Buffer }): Promise<void> => Promise.resolve(void sent.push(body.toString()))
  await expect(letters.resend(send)).rejects.toMatchObject({
    code: 'CLIENT_PAYLOAD',
    message: '1 were sent again; 1 have a body that cannot be read, A first',
  })
  expect(sent).toEqual(['good'])
  expect(await letters.resend(send)).toBe(0)
})

test('a dead letter that a stock broker had given to a pop came from its topic, not from where it lay then', async () => {
  const fake = opened(await FakeCluster.start())
  fake.createTopic('%DLQ%G', 1)
  for (const topic of ['%RETRY%G_T', '%RETRY%G+T', 'T']) fake.put('%DLQ%G', 0, 'x', `RETRY_TOPIC\u0001${topic}`)
  const topics: string[] = []
  const letters = new DeadLetters(opened(new AdminConnection({ namesrv: fake.namesrv })), 'G')
  for await (const { topic } of letters.list()) topics.push(topic)
  expect(topics).toEqual(['T', 'T', 'T'])
})
