import { expect, test } from 'vitest'
import { checkRemotingRequest } from '../../../src/gateway/remoting/peer-requests.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { Fields } from '../../../src/remoting/fields.ts'
import { brokerError } from '../../../src/broker/foundation/common/errors.ts'
import { adminOperations } from '../../../src/broker/management/admin/operations.ts'
import type { Reply } from '../../../src/remoting/route.ts'
import { COMMON_FIELDS, EXECUTED_CODE, forwardingNode, type ForwardingOptions } from '../../support/forwarding.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { FakeOrigin } from './bindings/harness.ts'
import { LanguageCode } from '../../../src/domain/client-versions.ts'

const rejection = { code: 16, remark: 'check signature failed.' }
const allowed = { code: 0 }
const success = { code: EXECUTED_CODE }
const proof = { username: 'u', content: Buffer.from('c'), signature: 's' }
const executed = brokerError('BROKER_NOT_FOUND', 'executed')
const outdated = brokerError('BROKER_UNAUTHENTICATED', rejection.remark)
const { GET_TOPIC_CONFIG: LEADER_REQUEST, GET_BROKER_CONFIG: LOCAL_REQUEST } = RequestCode

/** A node that rejects all credentials until `state.isKnown` is set. The leader is this node or n1. */
function createNode({
  isLeader,
  isStale = false,
  ...options
}: { readonly isLeader: boolean; readonly isStale?: boolean } & ForwardingOptions) {
  const clock = new ManualClock()
  const leadership = { isReady: isLeader, isAlone: false, isReadOnly: false, isStale }
  const node = forwardingNode({ clock, leadership, controlsAccess: true, ...options })
  const { dispatcher, forwarded, elect, receive } = node
  elect(isLeader ? 'n0' : 'n1', 1)
  const state = { isKnown: false, checks: 0 }
  const check = () => (state.checks++, state.isKnown ? undefined : rejection)
  const open = (): void => {
    node.open()
    dispatcher.open([], { authenticate: check, precheck: check, proofOf: () => proof })
  }
  const dispatch = (code: number): Reply[] => {
    const replies: Reply[] = []
    const parts = { code, version: 479, language: LanguageCode.JAVA, fields: Fields.ofRecord(COMMON_FIELDS) }
    const body = Buffer.alloc(0)
    const respond = (reply: Reply): void => void replies.push(reply)
    dispatcher.router.dispatch({ ...parts, body, oneway: false, connection: new FakeOrigin(), hold() {}, respond })
    clock.turn()
    return replies
  }
  const fromPeer = async (isChecked = false): Promise<unknown> => {
    const head = { code: LEADER_REQUEST, language: 0, version: 479, oneway: false, fields: COMMON_FIELDS }
    return (await receive(checkRemotingRequest, { ...head, body: Buffer.alloc(0), isChecked }))[1]
  }
  return { clock, state, forwarded, open, dispatch, fromPeer, receive }
}

test('a leader rejects immediately', () => {
  const { open, dispatch, state } = createNode({ isLeader: true })
  open()
  expect(dispatch(LEADER_REQUEST)).toEqual([rejection])
  state.isKnown = true
  expect(dispatch(LEADER_REQUEST)).toMatchObject([success])
})

test('a follower checks again before rejecting, because a new user may still be replicating', () => {
  const { open, dispatch, state, clock } = createNode({ isLeader: false })
  open()
  const first = dispatch(LOCAL_REQUEST)
  const second = dispatch(LOCAL_REQUEST)
  expect(first).toEqual([])
  clock.advance(400)
  expect([first, second]).toEqual([[rejection], [rejection]])
  const late = dispatch(LOCAL_REQUEST)
  state.isKnown = true
  clock.advance(400)
  expect(late).toMatchObject([success])
})

test('a recovering node forwards a request only after the leader has checked it', () => {
  const { dispatch, forwarded } = createNode({
    isLeader: false,
    respond: (_, attempt) => (attempt === 3 ? [executed] : [undefined, attempt === 1 ? rejection : allowed]),
  })
  expect([dispatch(LEADER_REQUEST), dispatch(LEADER_REQUEST)]).toMatchObject([[rejection], [success]])
  expect(forwarded.map(({ operation }) => operation.name)).toEqual([
    'checkRemotingRequest',
    'checkRemotingRequest',
    'getTopic',
  ])
})

test('a follower lets the leader check a request if the leader has another password', () => {
  const { open, dispatch, state } = createNode({
    isLeader: false,
    respond: ({ principal }) => (principal.proof === undefined ? [undefined, rejection] : [outdated]),
  })
  open()
  state.isKnown = true
  expect(dispatch(LEADER_REQUEST)).toEqual([rejection])
})

test('a follower without access control lets a leader that has it check the request', () => {
  const { dispatch } = createNode({
    isLeader: false,
    controlsAccess: false,
    respond: ({ principal }) => (principal.proof === undefined ? [undefined, rejection] : [outdated]),
  })
  expect(dispatch(LEADER_REQUEST)).toEqual([rejection])
})

test('a leader verifies the credentials of a forwarded operation', async () => {
  const { open, receive } = createNode({
    isLeader: true,
    verify() {
      throw outdated
    },
  })
  open()
  const [error] = await receive(adminOperations.getTopic, { topic: 'T' }, undefined, { username: 'u', proof })
  expect(error).toMatchObject({ code: 'BROKER_UNAUTHENTICATED' })
})

test('a request that waited for recovery is checked afterwards', () => {
  const { open, dispatch, clock } = createNode({ isLeader: false })
  const waited = dispatch(LOCAL_REQUEST)
  open()
  clock.advance(400)
  expect(waited).toEqual([rejection])
})

test('a leader checks a request even if the peer says that it did, because the peer may have an old password', async () => {
  const { open, fromPeer, state } = createNode({ isLeader: true })
  open()
  expect(await fromPeer()).toMatchObject(rejection)
  expect(state.checks).toBe(1)
  expect(await fromPeer(true)).toMatchObject(rejection)
  state.isKnown = true
  expect(await fromPeer(true)).toEqual(allowed)
})

test.each([LEADER_REQUEST, RequestCode.PULL_MESSAGE, RequestCode.QUERY_MESSAGE])(
  'a stale node lets the leader judge the credentials of request %i',
  (code) => {
    const { open, dispatch, state } = createNode({
      isLeader: false,
      isStale: true,
      respond: ({ operation }, attempt) =>
        operation.isInternal === true ? [undefined, attempt === 1 ? allowed : rejection] : [executed],
    })
    open()
    expect(dispatch(code), 'a new password').toMatchObject([success])
    state.isKnown = true
    expect(dispatch(code), 'a replaced password').toMatchObject([rejection])
  },
)

test('a stale node without its leader reports only its status, and only to a user that it knows', () => {
  const { open, dispatch, state } = createNode({
    isLeader: false,
    isStale: true,
    respond: () => ({ lost: 'PEER_TIMEOUT' }),
  })
  open()
  const refused = [{ remark: expect.stringContaining('no leader has verified') }]
  expect(dispatch(LOCAL_REQUEST)).toMatchObject(refused)
  state.isKnown = true
  expect([dispatch(LOCAL_REQUEST), dispatch(RequestCode.QUERY_MESSAGE)]).toMatchObject([[success], refused])
})
