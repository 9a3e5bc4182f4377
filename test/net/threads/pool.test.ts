/** Fails each call of the pool of I/O threads. The threads and sockets are real, and the pool's timers are not. */
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync } from 'node:fs'
import type { Socket } from 'node:net'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { setFlagsFromString } from 'node:v8'
import { expect, onTestFinished, test } from 'vitest'
import { present } from '../../../src/lib/assert.ts'
import { type Clock, systemClock } from '../../../src/lib/clock.ts'
import type { StreamSocket } from '../../../src/net/sockets.ts'
import { BEAT_MS } from '../../../src/net/threads/notices.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { opened } from '../../support/open.ts'
import { until } from '../../support/until.ts'
import { ask, echoPool, type EchoPoolOptions } from './echo-pool.ts'
import type { EchoSetup } from './echo-thread.ts'

async function create(count: number, options: Partial<EchoPoolOptions> = {}) {
  const clock = Object.assign(new ManualClock(), {
    endOfTurn: (run) => systemClock.endOfTurn(run),
  } satisfies Partial<Clock>)
  const echo = opened(await echoPool({ count, clock, ...options }))
  const isReady = (): boolean => echo.pool.threads.filter((thread) => thread.isReady).length === count
  return {
    ...echo,
    clock,
    /** Waits until `times` threads have ended, and all have been replaced. */
    async replacedAfter(times: number): Promise<void> {
      await until('a thread to end', () => echo.replaced.length >= times)
      for (let steps = 0; steps < 50 && echo.pool.threads.length < count; steps++) clock.advance(100)
      await until('its replacement', isReady)
    },
  }
}

async function start(count: number, options: Partial<EchoPoolOptions> = {}) {
  const echo = await create(count, options)
  await echo.pool.start()
  return echo
}

const closed = (clients: readonly Socket[]): Promise<boolean> =>
  until('the connections to close', () => clients.every(({ destroyed }) => destroyed))
const descriptors = (): number => readdirSync('/dev/fd').length
const uncloneable = (): EchoSetup => Object.assign({ ignoresStop: false }, { run() {} })

test.each([
  ['cannot be created', uncloneable, 'could not be cloned'],
  ['fails at its start', (): EchoSetup => ({ atStart: 'throws' }), 'a broken module'],
])('the pool does not start if a thread %s', async (_, broken, reason) => {
  const setups = [(): EchoSetup => ({}), broken]
  const { pool } = await create(2, { setup: () => present(setups.shift(), 'a setup')() })
  await expect(pool.start()).rejects.toMatchObject({
    code: 'IO_THREAD_FAILED',
    message: expect.stringContaining(reason),
  })
  await pool.stop()
  expect(pool.threads).toEqual([])
})

test('the pool does not start if a thread hangs at its start', async () => {
  const { pool, clock } = await create(1, { setup: () => ({ atStart: 'hangs' }) })
  const started = pool.start()
  clock.advance(61_000)
  await expect(started).rejects.toThrow('it has stopped responding')
})

test('a start that is stopped ends', async () => {
  const { pool } = await create(1, { setup: () => ({ atStart: 'hangs' }) })
  const started = expect(pool.start()).rejects.toThrow('it was stopped')
  await pool.stop()
  await started
})

test('a crash closes the connections of its thread, and no other', async () => {
  const echo = await start(2)
  const victim = echo.connect()
  const other = echo.connect()
  expect(await Promise.all([ask(victim), ask(other)])).toEqual(['ping', 'ping'])
  victim.write('c')
  await closed([victim])
  await echo.replacedAfter(1)
  expect(echo.replaced).toMatchObject([{ reason: expect.stringContaining('a bug') }])
  expect(await Promise.all([ask(other), ask(echo.connect())])).toEqual(['ping', 'ping'])
  await until('the stand-ins to match', () => echo.accepted.size === 2)
})

test('a thread that runs out of heap is replaced', async () => {
  // It applies to the threads that are created from now on.
  setFlagsFromString('--max-old-space-size=48')
  onTestFinished(() => setFlagsFromString('--max-old-space-size=0'))
  const echo = await start(1)
  const client = echo.connect()
  client.write('m')
  await closed([client])
  await echo.replacedAfter(1)
  expect(echo.replaced).toMatchObject([{ reason: expect.stringContaining('memory limit') }])
  expect(await ask(echo.connect())).toBe('ping')
})

test('a hung thread gets no new connections, and is then replaced', async () => {
  const echo = await start(2)
  const { pool, clock } = echo
  const victim = echo.connect()
  await ask(victim, 'h')
  const healthy = present(pool.threads[1], 'the second thread')
  const beats = async (count: number): Promise<void> => {
    for (let beat = 0; beat < count; beat++) {
      const { received } = healthy.channel
      const probe = echo.connect()
      await until('a notice', () => healthy.channel.received > received)
      probe.destroy()
      clock.advance(BEAT_MS)
    }
  }
  await beats(5)
  const others = [echo.connect(), echo.connect(), echo.connect(), echo.connect(), echo.connect(), echo.connect()]
  expect(await Promise.all(others.map((client) => ask(client)))).toEqual(others.map(() => 'ping'))
  await beats(18)
  await closed([victim])
  await echo.replacedAfter(1)
  expect(echo.replaced).toMatchObject([{ ioThread: 1, reason: 'it has stopped responding' }])
  expect(await Promise.all(others.map((client) => ask(client)))).toEqual(others.map(() => 'ping'))
})

test('the sockets that wait for a thread are closed when it ends', async () => {
  const echo = await start(1)
  const before = descriptors()
  const victim = echo.connect()
  await ask(victim, 'h')
  const waiting = Array.from({ length: 20 }, () => echo.connect())
  await until('the hand-overs', () => echo.pool.threads[0]?.connections === 21)
  echo.clock.advance(12_000)
  await closed([victim, ...waiting])
  await echo.replacedAfter(1)
  expect(echo.accepted.size).toBe(0)
  await until('the descriptors to be closed', () => descriptors() <= before)
})

test('connections that were evicted while their thread hangs do not use up the descriptors', async () => {
  let last: StreamSocket | undefined
  let admitted = 0
  // The port has room for one connection.
  const admits = (socket: StreamSocket): boolean => {
    last?.destroy()
    last = socket
    return ++admitted > 0
  }
  const echo = await start(1, { admits })
  await ask(echo.connect(), 'h')
  const flood = Array.from({ length: 400 }, () => echo.connect())
  await until('the flood to end', () => admitted - 1 + flood.filter(({ destroyed }) => destroyed).length === 400)
  expect(admitted).toBeLessThan(300)
  echo.clock.advance(12_000)
  await echo.replacedAfter(1)
  expect(await ask(echo.connect())).toBe('ping')
})

test('a thread that crashes in a loop is replaced after growing delays, for as long as it starts', async () => {
  const echo = await start(1)
  for (let crashes = 1; crashes <= 7; crashes++) {
    echo.connect().write('c')
    await echo.replacedAfter(crashes)
  }
  expect(echo.replaced).toMatchObject([0, 200, 400, 800, 1_600, 3_200, 5_000].map((delayMs) => ({ delayMs })))
  expect(await Promise.race([echo.pool.failed, ask(echo.connect())])).toBe('ping')
})

test('the pool fails once no thread is left and none can be started', async () => {
  let isBroken = false
  const echo = await start(2, { setup: () => (isBroken ? uncloneable() : {}) })
  const first = echo.connect()
  const second = echo.connect()
  await Promise.all([ask(first), ask(second)])
  isBroken = true
  first.write('c')
  await until('the crash', () => echo.replaced.length > 0)
  echo.clock.advance(7_000)
  expect(echo.replaced.length).toBeGreaterThan(6)
  expect(await Promise.race([echo.pool.failed, ask(second)])).toBe('ping')
  second.write('c')
  await until('the last crash', () => echo.pool.threads.length === 0)
  expect(await ask(echo.connect())).toBe('closed')
  echo.clock.advance(7_000)
  expect(await echo.pool.failed).toMatchObject({ code: 'IO_THREAD_FAILED' })
})

test('a thread that does not stop is terminated', async () => {
  const { pool, clock, connect } = await start(1, { setup: () => ({ ignoresStop: true }) })
  const client = connect()
  await ask(client)
  const stopped = pool.stop(1_000)
  clock.advance(3_000)
  await stopped
  await closed([client])
  expect(pool.threads).toEqual([])
})

test('a thread that is stuck in native code holds up neither its stand-ins nor the stop', async () => {
  const { pool, clock, connect, accepted } = await start(1)
  const thread = present(pool.threads[0], 'a thread')
  const client = connect()
  await ask(client)
  await ask(client, 'n')
  const stopped = pool.stop()
  clock.advance(4_000)
  expect(await Promise.race([stopped, thread.ended])).toBeUndefined()
  expect([...accepted].filter(({ destroyed }) => !destroyed)).toEqual([])
  await thread.ended
})

test('clients that reset their connections around the hand-over cost nothing', async () => {
  const echo = await start(2)
  // With its first socket, an event loop opens a spare descriptor.
  await Promise.all([ask(echo.connect()), ask(echo.connect())])
  const before = descriptors()
  const resets = Array.from({ length: 200 }, async (_, at) => {
    const client = echo.connect()
    await once(client, 'connect')
    if (at % 2 === 0) client.write('data')
    for (let turns = at % 5; turns > 0; turns--) await new Promise<void>((resolve) => systemClock.endOfTurn(resolve))
    client.resetAndDestroy()
  })
  await Promise.all(resets)
  const last = echo.connect()
  expect(await ask(last)).toBe('ping')
  last.destroy()
  await until('the stand-ins to close', () => echo.pool.threads.every(({ connections }) => connections === 1))
  await until('the descriptors to be closed', () => descriptors() <= before)
  expect(echo.replaced).toEqual([])
})

test('a connection that gets the last descriptor is closed, and the others are served', async () => {
  const script = fileURLToPath(new URL('without-descriptors.ts', import.meta.url))
  const command = ['-c', 'ulimit -n 128 && exec "$0" "$1"', process.execPath, script]
  const { stdout } = await promisify(execFile)('sh', command, { timeout: 20_000 })
  expect(JSON.parse(stdout)).toEqual({ during: 'closed', before: 'ping', after: 'ping', replaced: [] })
})
