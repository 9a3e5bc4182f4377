/** The listener layer on fake sockets, with a manual clock. */
import { Duplex } from 'node:stream'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { systemClock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import { Listeners, type ListenersDeps, type PortDeps } from '../../src/net/listeners.ts'
import { MeteredSocket } from '../../src/net/metered-socket.ts'
import { nodeSockets } from '../../src/net/sockets.ts'
import { ManualClock } from '../support/manual-clock.ts'

const MiB = 1024 * 1024

function server(overrides: Partial<ListenersDeps> = {}, clock = new ManualClock()) {
  const listeners = new Listeners({ clock, log: silentLog, unauthenticatedBufferBytesMax: 1_000, ...overrides })
  /** Returns a function that connects to the new port, and authenticates if it is given a user. */
  const open = (limits: Partial<PortDeps> = {}) => {
    const accepted: MeteredSocket[] = []
    const held = new Map<unknown, number>()
    const port = listeners.port({
      protocol: 'test',
      sockets: nodeSockets,
      connectionsMax: 100,
      authenticateWithinMs: 10_000,
      bufferBytesMax: MiB,
      accept(inbound) {
        const user = { heldBytes: () => held.get(inbound.socket) ?? 0, evict: () => inbound.socket.destroy() }
        accepted.push(new MeteredSocket(inbound, user))
      },
      ...limits,
    })
    return (username?: string, remoteAddress = '10.0.0.7') => {
      const addresses = { remoteAddress, remotePort: 40_000, localAddress: '10.0.0.1', localPort: 1 }
      const stream = new Duplex({ read: () => undefined, write: () => undefined })
      const raw = Object.assign(stream, addresses, { setNoDelay: () => undefined })
      port.accept(raw)
      const socket = accepted.pop()
      if (socket === undefined) throw new Error('the connection was rejected')
      const refusal = username === undefined ? undefined : socket.inbound.authenticated(username)
      const hold = (bytes: number): void => {
        held.set(raw, bytes)
        socket.account()
      }
      return { raw, socket, inbound: socket.inbound, refusal, hold }
    }
  }
  return { clock, listeners, open }
}

type Client = ReturnType<ReturnType<ReturnType<typeof server>['open']>>

const closed = (...clients: readonly Client[]): boolean[] => clients.map(({ raw }) => raw.destroyed)

test('idle connections do not lock out a client from the same address', () => {
  const connect = server().open({ connectionsMax: 10 })
  const honest = connect('ann')
  const idle = Array.from({ length: 30 }, () => connect())
  expect(closed(honest, connect('ann'), ...idle.slice(0, 1), ...idle.slice(-1))).toEqual([false, false, true, false])
})

test('closes a connection that does not authenticate in time, unless it waits for the server', () => {
  const { clock, open } = server()
  const connect = open()
  const idle = connect()
  const waiting = connect()
  const honest = connect('ann')
  waiting.inbound.isBusy = () => true
  clock.advance(10_000)
  expect(closed(idle, waiting, honest)).toEqual([true, false, false])
  waiting.inbound.isBusy = () => false
  clock.advance(1_000)
  expect(closed(waiting, honest)).toEqual([true, false])
})

test('limits the connections of a user over all ports', async () => {
  const { open } = server({ connectionLimitOf: (username) => (username === 'ann' ? 2 : Infinity) })
  const first = open()
  const second = open()
  const one = first('ann')
  const two = second('ann')
  const three = second('ann')
  expect([one.refusal, two.refusal, first('bob').refusal]).toEqual([undefined, undefined, undefined])
  expect(three.refusal).toContain('limit of 2 connections')
  one.raw.destroy()
  await nextTurn()
  expect(three.inbound.authenticated('ann')).toBeUndefined()
})

test('one user cannot take every connection of a port from others at its address', () => {
  const connect = server().open()
  const admitted = Array.from({ length: 200 }, () => connect('ann')).filter(({ refusal }) => refusal === undefined)
  expect(admitted.length).toBeLessThan(95)
  expect(connect('bob').refusal).toBeUndefined()
})

test('ignores user names if the server does not authenticate', () => {
  const { open } = server({ unauthenticatedBufferBytesMax: undefined, connectionLimitOf: () => 0 })
  expect(open()('ann').refusal).toBeUndefined()
})

test('takes memory from the user that holds the most over all ports', () => {
  const { open } = server()
  const first = open({ bufferBytesMax: 1_000 })
  const second = open({ bufferBytesMax: 1_000 })
  const honest = first('ann')
  const anonymous = first()
  honest.hold(300)
  anonymous.hold(900)
  const hoarders = [first, first, second, second].map((connect) => connect('bob'))
  for (const { hold } of hoarders) hold(200)
  expect(closed(honest, anonymous)).toEqual([false, false])
  expect(closed(...hoarders).filter(Boolean)).toHaveLength(2)
})

test('all ports share one time slice, and users get equal parts of it whatever their connections', async () => {
  const { clock, open } = server()
  const ports = [open(), open()]
  const spentMs = { ann: 0, bob: 0 }
  for (const [at, user] of ([...Array<'bob'>(40).fill('bob'), 'ann'] as const).entries()) {
    const client = ports[at % 2]?.(user)
    client?.socket.on('data', () => {
      spentMs[user]++
      clock.stall(1)
    })
    client?.raw.push(Buffer.alloc(MiB / 64))
    if (user === 'ann') client?.raw.push(Buffer.alloc(MiB / 4))
  }
  await nextTurn()
  expect(spentMs).toEqual({ ann: 0, bob: 20 })
  for (let turn = 0; turn < 4; turn++) {
    clock.turn()
    clock.stall(20)
  }
  expect(spentMs.ann + spentMs.bob).toBe(100)
  expect(spentMs.ann).toBeGreaterThan(35)
})

test('serves the newest unauthenticated connection first, because the oldest are evicted', () => {
  const { clock, open } = server()
  const connect = open()
  const served: number[] = []
  for (let at = 0; at < 4; at++) connect().socket.run(() => void (served.push(at) && clock.stall(at === 0 ? 10 : 0)))
  clock.advance(10)
  expect(served).toEqual([0, 3, 2, 1])
})

test('the time of unauthenticated connections adds up over consecutive turns', () => {
  const { clock, open } = server()
  const connect = open()
  let served = 0
  for (let turn = 0; turn < 8; turn++) {
    connect().socket.run(() => clock.stall(Math.sign(++served) * 2))
    clock.turn()
  }
  expect(served).toBe(5)
})

test('charges a connection for the promise callbacks that its input causes', async () => {
  const clock = Object.assign(new ManualClock(), { afterMicrotasks: systemClock.afterMicrotasks?.bind(systemClock) })
  const { socket } = server({}, clock).open()('ann')
  socket.run(() => {
    clock.stall(0.1)
    void Promise.resolve()
      .then(() => undefined)
      .then(() => clock.stall(20))
  })
  await nextTurn()
  let hasRun = false
  socket.run(() => {
    hasRun = true
  })
  expect(hasRun).toBe(false)
  clock.advance(20)
  expect(hasRun).toBe(true)
})

const fill = ({ inbound }: Client): number => {
  let bytes = 0
  while (!inbound.isOverworked) {
    bytes += 2_048
    inbound.setPendingBytes(bytes)
  }
  return bytes
}

test('bounds pending work, and leaves a share for every user and some for every connection', () => {
  const connect = server().open()
  const flood = Array.from({ length: 50 }, () => fill(connect('bob')))
  expect(flood.reduce((sum, bytes) => sum + bytes)).toBeLessThan(9 * MiB)
  expect(Math.min(...flood)).toBeGreaterThan(0)
  expect(fill(connect('ann'))).toBe(2 * MiB)
})
