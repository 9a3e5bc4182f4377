import { expect, test } from 'vitest'
import { FORWARD_METHOD } from '../../../src/gateway/remoting/forwarding.ts'
import { RequestDispatcher } from '../../../src/gateway/remoting/request-dispatcher.ts'
import { LeaderLocator } from '../../../src/broker/group/leader-locator.ts'
import type { ServiceHandler } from '../../../src/broker/peers/service-handlers.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { Fields } from '../../../src/remoting/fields.ts'
import { EmptyHeader } from '../../../src/remoting/header.ts'
import { type Reply, route } from '../../../src/remoting/route.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { FakeOrigin } from './bindings/harness.ts'
import { LanguageCode } from '../../../src/lib/client-versions.ts'
import { Forwarder } from '../../../src/broker/forwarding/forwarder.ts'

const rejection = { code: 16, remark: 'check signature failed.' }
const success = { code: 0 }
const { GET_TOPIC_CONFIG: LEADER_REQUEST, GET_BROKER_CONFIG: LOCAL_REQUEST } = RequestCode

/** A node that rejects all credentials until `state.isKnown` is set. The leader is this node or n1. */
function createNode({ isLeader }: { readonly isLeader: boolean }) {
  const clock = new ManualClock()
  const locator = new LeaderLocator({ ownId: 'n0', clock, maxWaiting: 2 })
  const leader = isLeader ? 'n0' : 'n1'
  locator.learn(leader, { role: 'leader', term: 1, leader })
  const services = new Map<string, ServiceHandler>()
  const forwarded: unknown[] = []
  const dispatcher = new RequestDispatcher({
    leadership: { isReady: isLeader, isAlone: false, isReadOnly: false },
    forwarder: new Forwarder({
      ownId: 'n0',
      locator,
      peers: { request: (_peer, { meta }) => void forwarded.push(meta) },
      isDiskFull: () => false,
      clock,
      options: { withinMs: 1_000, maxInFlight: 9, maxInFlightBytes: 1_000 },
    }),
    peers: { handle: (method, handler) => void services.set(method, handler) },
    clock,
    log: silentLog,
  })
  const state = { isKnown: false, checks: 0 }
  const check = () => (state.checks++, state.isKnown ? undefined : rejection)
  const open = (): void => {
    const routes = [LEADER_REQUEST, LOCAL_REQUEST].map((code) =>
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
  const fromPeer = async (isChecked?: boolean): Promise<unknown> => {
    const head = {
      code: LEADER_REQUEST,
      language: 0,
      version: 479,
      oneway: false,
      fields: {},
      remoteHost: 'h',
      remotePort: 1,
    }
    return (await services.get(FORWARD_METHOD)?.('n1', { ...head, isChecked }, Buffer.alloc(0)))?.meta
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
  const [first, second] = [dispatch(LOCAL_REQUEST), dispatch(LOCAL_REQUEST)]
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
  expect(forwarded).toMatchObject([{ code: LEADER_REQUEST }, { code: LEADER_REQUEST, isChecked: true }])
  expect(forwarded[0]).not.toHaveProperty('isChecked')
})

test('a request that waited for recovery is checked afterwards', () => {
  const { open, dispatch, clock } = createNode({ isLeader: false })
  const waited = dispatch(LOCAL_REQUEST)
  open()
  clock.advance(400)
  expect(waited).toEqual([rejection])
})

test('a leader checks a forwarded request unless the peer already did', async () => {
  const { open, fromPeer, state } = createNode({ isLeader: true })
  open()
  expect(await fromPeer()).toMatchObject(rejection)
  expect(state.checks).toBe(1)
  expect(await fromPeer(true)).toMatchObject(success)
  expect(state.checks).toBe(1)
})
