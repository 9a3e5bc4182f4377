import { expect, onTestFinished, test, vi } from 'vitest'
import { stopSignal, onNpmExit } from '../../src/process/stop-signal.ts'
import { ManualClock } from '../support/manual-clock.ts'

const names = ['SIGTERM', 'SIGINT', 'SIGHUP'] as const

function restoreListenersAfterTest(): void {
  const others = new Set(names.flatMap((name) => process.listeners(name)))
  onTestFinished(() => {
    for (const name of names) {
      for (const listener of process.listeners(name)) if (!others.has(listener)) process.off(name, listener)
    }
  })
}

test('a duplicate signal requests one graceful shutdown, and a later signal forces the exit', async () => {
  const exit = vi.spyOn(process, 'exit').mockImplementation((code) => {
    throw new Error(`ended with ${code}`)
  })
  onTestFinished(() => exit.mockRestore())
  restoreListenersAfterTest()
  const clock = new ManualClock()
  const signal = stopSignal({ clock })
  process.emit('SIGTERM', 'SIGTERM')
  clock.advance(20)
  process.emit('SIGTERM', 'SIGTERM')
  expect(await signal.requested).toBe('SIGTERM')
  clock.advance(2_000)
  expect(() => process.emit('SIGINT', 'SIGINT')).toThrow('ended with 130')
})

test.each([
  ['stops a server that logs to a terminal', { isOnTerminal: true }, 'SIGHUP'],
  ['is ignored if the log is redirected, as with nohup', { isOnTerminal: false }, 'SIGTERM'],
  ['is ignored by a supervised node', { isOnTerminal: true, ignoreInterrupt: true }, 'SIGTERM'],
])('SIGHUP %s', async (_, options, endedBy) => {
  restoreListenersAfterTest()
  const signal = stopSignal({ ...options, clock: new ManualClock() })
  expect(process.emit('SIGHUP', 'SIGHUP')).toBe(true)
  process.emit('SIGTERM', 'SIGTERM')
  expect(await signal.requested).toBe(endedBy)
})

function stopsAfterParentExit(script: string | undefined, event = 'npx') {
  const clock = new ManualClock()
  const child = { parent: 7, stops: 0 }
  const environment = { npm_lifecycle_event: event, npm_lifecycle_script: script }
  onNpmExit({ environment, parent: () => child.parent, clock }, () => child.stops++)
  clock.advance(5_000)
  expect(child.stops).toBe(0)
  child.parent = 1
  clock.advance(5_000)
  return child.stops
}

test('a server started by npx stops once when the npx shell exits', () => {
  expect([stopsAfterParentExit("'raftmq'"), stopsAfterParentExit('raftmq')]).toEqual([1, 1])
})

test('a server not started by npx outlives its parent', () => {
  expect([
    stopsAfterParentExit(undefined),
    stopsAfterParentExit('my-launcher'),
    stopsAfterParentExit('raftmq', 'start'),
  ]).toEqual([0, 0, 0])
})
