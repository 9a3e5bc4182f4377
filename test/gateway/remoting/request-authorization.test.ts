import { expect, test } from 'vitest'
import { FORWARD_METHOD } from '../../../src/gateway/remoting/forwarding.ts'
import { RequestDispatcher } from '../../../src/gateway/remoting/request-dispatcher.ts'
import { LeaderLocator } from '../../../src/broker/cluster/leader-locator.ts'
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

const refusal = { code: 16, remark: 'check signature failed.' }
const done = { code: 0 }
const { GET_TOPIC_CONFIG: OF_LEADER, GET_BROKER_CONFIG: OF_ANYBODY } = RequestCode

/** A node that rejects all credentials until `state.isKnown` is set. The leader is this node or n1. */
function doorOf({ leads }: { readonly leads: boolean }) {
  const clock = new ManualClock()
  const locator = new LeaderLocator({ ownId: 'n0', clock, maxWaiting: 2 })
  const leader = leads ? 'n0' : 'n1'
  locator.learn(leader, { role: 'leader', term: 1, leader })
  const services = new Map<string, ServiceHandler>()
  const forwarded: unknown[] = []
  const door = new RequestDispatcher({
    leadership: { isReady: leads, isAlone: false, isReadOnly: false },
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
  const state = { isKnown: false, asked: 0 }
  const check = () => (state.asked++, state.isKnown ? undefined : refusal)
  const open = (): void => {
    const routes = [OF_LEADER, OF_ANYBODY].map((code) => route({ code, request: EmptyHeader, handle: () => done }))
    door.open(routes, { authenticate: check, precheck: check })
  }
  const ask = (code: number): Reply[] => {
    const replies: Reply[] = []
    const parts = { code, version: 479, language: LanguageCode.JAVA, fields: Fields.ofRecord({}) }
    const body = Buffer.alloc(0)
    const respond = (reply: Reply): void => void replies.push(reply)
    door.router.dispatch({ ...parts, body, oneway: false, connection: new FakeOrigin(), hold() {}, respond })
    return replies
  }
  const fromPeer = async (isChecked?: boolean): Promise<unknown> => {
    const head = {
      code: OF_LEADER,
      language: 0,
      version: 479,
      oneway: false,
      fields: {},
      remoteHost: 'h',
      remotePort: 1,
    }
    return (await services.get(FORWARD_METHOD)?.('n1', { ...head, isChecked }, Buffer.alloc(0)))?.meta
  }
  return { clock, state, forwarded, open, ask, fromPeer }
}

test('a leader rejects immediately', () => {
  const { open, ask, state } = doorOf({ leads: true })
  open()
  expect(ask(OF_LEADER)).toEqual([refusal])
  state.isKnown = true
  expect(ask(OF_LEADER)).toEqual([done])
})

test('a follower checks again before rejecting, because a new user may still be replicating', () => {
  const { open, ask, state, clock } = doorOf({ leads: false })
  open()
  const [stranger, newcomer] = [ask(OF_ANYBODY), ask(OF_ANYBODY)]
  expect(stranger).toEqual([])
  clock.advance(400)
  expect([stranger, newcomer]).toEqual([[refusal], [refusal]])
  const late = ask(OF_ANYBODY)
  state.isKnown = true
  clock.advance(400)
  expect(late).toEqual([done])
})

test('a forwarded request is marked as checked, except during recovery', () => {
  const { open, ask, state, forwarded } = doorOf({ leads: false })
  ask(OF_LEADER)
  state.isKnown = true
  open()
  ask(OF_LEADER)
  expect(forwarded).toMatchObject([{ code: OF_LEADER }, { code: OF_LEADER, isChecked: true }])
  expect(forwarded[0]).not.toHaveProperty('isChecked')
})

test('a request that waited for recovery is checked afterwards', () => {
  const { open, ask, clock } = doorOf({ leads: false })
  const waited = ask(OF_ANYBODY)
  open()
  clock.advance(400)
  expect(waited).toEqual([refusal])
})

test('a leader checks a forwarded request unless the peer already did', async () => {
  const { open, fromPeer, state } = doorOf({ leads: true })
  open()
  expect(await fromPeer()).toMatchObject(refusal)
  expect(state.asked).toBe(1)
  expect(await fromPeer(true)).toMatchObject(done)
  expect(state.asked).toBe(1)
})
