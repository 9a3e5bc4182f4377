import { expect, test } from 'vitest'
import { remotingRequest } from '../../../src/gateway/remoting/forwarding.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { Fields } from '../../../src/remoting/fields.ts'
import { EmptyHeader } from '../../../src/remoting/header.ts'
import { type Reply, route } from '../../../src/remoting/route.ts'
import { forwardingNode, type ForwardingOptions } from '../../support/forwarding.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { FakeOrigin } from './bindings/harness.ts'
import { LanguageCode } from '../../../src/domain/client-versions.ts'

const rejection = { code: 16, remark: 'check signature failed.' }
const success = { code: 0 }
const { GET_TOPIC_CONFIG: LEADER_REQUEST, GET_BROKER_CONFIG: LOCAL_REQUEST } = RequestCode

/** A node that rejects all credentials until `state.isKnown` is set. The leader is this node or n1. */
function createNode({
  isLeader,
  isStale = false,
  ...options
}: { readonly isLeader: boolean; readonly isStale?: boolean } & ForwardingOptions) {
  const clock = new ManualClock()
  const leadership = { isReady: isLeader, isAlone: false, isReadOnly: false, isStale }
  const { dispatcher, forwarded, elect, receive } = forwardingNode({ clock, leadership, ...options })
  elect(isLeader ? 'n0' : 'n1', 1)
  const state = { isKnown: false, checks: 0 }
  const check = () => (state.checks++, state.isKnown ? undefined : rejection)
  const open = (): void => {
    const routes = [LEADER_REQUEST, LOCAL_REQUEST, RequestCode.PULL_MESSAGE, RequestCode.QUERY_MESSAGE].map((code) =>
      route({ code, request: EmptyHeader, handle: () => success }),
    )
    dispatcher.open(routes, { authenticate: check, precheck: check })
  }
  const dispatch = (code: number): Reply[] => {
    const replies: Reply[] = []
    const parts = { code, version: 479, language: LanguageCode.JAVA, fields: Fields.ofRecord({}) }
    const body = Buffer.alloc(0)
    const respond = (reply: Reply): void => void replies.push(reply)
    dispatcher.router.dispatch({ ...parts, body, oneway: false, connection: new FakeOrigin(), hold() {}, respond })
    return replies
  }
  const fromPeer = async (isChecked = false): Promise<unknown> => {
    const head = { code: LEADER_REQUEST, language: 0, version: 479, oneway: false, fields: {} }
    return (await receive(remotingRequest, { ...head, body: Buffer.alloc(0), isChecked }))[1]
  }
  return { clock, state, forwarded, open, dispatch, fromPeer }
}

test('a leader rejects immediately', () => {
  const { open, dispatch, state } = createNode({ isLeader: true })
  open()
  expect(dispatch(LEADER_REQUEST)).toEqual([rejection])
  state.isKnown = true
  expect(dispatch(LEADER_REQUEST)).toEqual([success])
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
  expect(late).toEqual([success])
})

test('a forwarded request is marked as checked, except during recovery', () => {
  const { open, dispatch, state, forwarded } = createNode({ isLeader: false })
  dispatch(LEADER_REQUEST)
  state.isKnown = true
  open()
  dispatch(LEADER_REQUEST)
  expect(forwarded).toMatchObject([false, true].map((isChecked) => ({ request: { code: LEADER_REQUEST, isChecked } })))
})

test('a request that waited for recovery is checked afterwards', () => {
  const { open, dispatch, clock } = createNode({ isLeader: false })
  const waited = dispatch(LOCAL_REQUEST)
  open()
  clock.advance(400)
  expect(waited).toEqual([rejection])
})

test('a leader checks a forwarded request even if the peer did, because the peer may have an old password', async () => {
  const { open, fromPeer, state } = createNode({ isLeader: true })
  open()
  expect(await fromPeer()).toMatchObject(rejection)
  expect(state.checks).toBe(1)
  expect(await fromPeer(true)).toMatchObject(rejection)
  state.isKnown = true
  expect(await fromPeer(true)).toMatchObject(success)
})

test.each([LEADER_REQUEST, RequestCode.PULL_MESSAGE, RequestCode.QUERY_MESSAGE])(
  'a stale node lets the leader judge the credentials of request %i',
  (code) => {
    const { open, dispatch, state } = createNode({
      isLeader: false,
      isStale: true,
      respond: (_, attempt) => [undefined, attempt === 1 ? success : rejection],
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
