/** Requests that identify a message by CommitLog offset are authorized against the topic of the stored message. */
import { expect, test } from 'vitest'
import { decodeOffsetMessageId, encodeOffsetMessageId } from '../../../../src/message/message-id.ts'
import { RequestCode } from '../../../../src/remoting/codes.ts'
import { createHarness, identity, sendHeader } from './harness.ts'

const asApp = { AccessKey: 'app' }

/** A broker with a user who may access topic `mine` and group G. */
function createFixture() {
  const harness = createHarness({ options: { authorizationEnabled: true } })
  const { sendRequest, users, acls } = harness
  users.apply('create', [{ username: 'app', password: 'p', userType: 'Normal', userStatus: 'enable' }, true])
  users.apply('create', [{ username: 'root', password: 'p', userType: 'Super', userStatus: 'enable' }, true])
  const allowed = { actions: ['Pub', 'Sub', 'Get'], sourceIps: [], decision: 'Allow' }
  const entries = ['Topic:mine', 'Group:G'].map((resource) => ({ resource, ...allowed }))
  acls.apply('update', ['app', [{ policyType: 'Custom', entries }]])
  const send = async (topic: string, properties = '', user = 'root'): Promise<number> => {
    const { fields } = await sendRequest(
      RequestCode.SEND_MESSAGE,
      { ...sendHeader(topic, { properties }), AccessKey: user },
      'x',
    )
    return decodeOffsetMessageId(String(fields['msgId'])).offset
  }
  return { ...harness, send }
}

const theirs = 'User:app has no permission to access Topic:theirs from 10.0.0.7, no matched policies.'

test('viewing a message requires permission on its actual topic', async () => {
  const { sendRequest, send } = createFixture()
  const mine = await send('mine')
  const other = await send('theirs')
  const delayed = await send('theirs', 'DELAY\u00013\u0002')
  const view = (offset: number, topic?: string) =>
    sendRequest(RequestCode.VIEW_MESSAGE_BY_ID, { ...asApp, topic, offset })
  expect(await view(mine)).toMatchObject({ code: 0 })
  expect(await view(other, 'mine')).toMatchObject({ code: 1 })
  expect(await view(other)).toMatchObject({ code: 16, remark: theirs })
  expect(await view(delayed)).toMatchObject({ code: 16, remark: theirs })
})

test('sending a message back or consuming it directly requires permission on its actual topic', async () => {
  const { sendRequest, send } = createFixture()
  const mine = await send('mine')
  const other = await send('theirs')
  const sendBack = (offset: number, originTopic?: string) =>
    sendRequest(RequestCode.CONSUMER_SEND_MSG_BACK, {
      ...asApp,
      group: 'G',
      offset,
      delayLevel: -1,
      originTopic,
    })
  expect(await sendBack(mine, 'mine')).toMatchObject({ code: 0 })
  expect(await sendBack(other, 'mine')).toMatchObject({ code: 1 })
  expect(await sendBack(other)).toMatchObject({ code: 16, remark: theirs })
  const retried = await send('%RETRY%G')
  expect(await sendBack(retried)).toMatchObject({ code: 0 })
  const msgId = encodeOffsetMessageId(identity.storeHost, other)
  const directly = await sendRequest(RequestCode.CONSUME_MESSAGE_DIRECTLY, { ...asApp, consumerGroup: 'G', msgId })
  expect(directly).toMatchObject({ code: 16, remark: theirs })
})

test('a group cannot send back the retries of another group whose name starts with its own', async () => {
  const { sendRequest, send } = createFixture()
  const sendBack = (offset: number) =>
    sendRequest(RequestCode.CONSUMER_SEND_MSG_BACK, { ...asApp, group: 'G', offset, delayLevel: -1 })
  expect(await sendBack(await send('%RETRY%G_2', 'RETRY_TOPIC\u0001theirs\u0002'))).toMatchObject({
    code: 16,
    remark: theirs,
  })
  expect(await sendBack(await send('%RETRY%G', 'RETRY_TOPIC\u0001mine\u0002'))).toMatchObject({ code: 0 })
})

test('ending a transaction requires permission on its actual topic', async () => {
  const { sendRequest, send } = createFixture()
  const half = 'TRAN_MSG\u0001true\u0002PGROUP\u0001P\u0002'
  const end = (commitLogOffset: number, tranStateTableOffset: number) => {
    const header = { ...asApp, producerGroup: 'P', tranStateTableOffset, commitLogOffset, commitOrRollback: 8 }
    return sendRequest(RequestCode.END_TRANSACTION, header)
  }
  const mine = await send('mine', half, 'app')
  const other = await send('theirs', half)
  expect(await end(mine, 0)).toMatchObject({ code: 0 })
  expect(await end(other, 1)).toMatchObject({ code: 16, remark: theirs })
})
