import { expect, test } from 'vitest'
import { brokerError } from '../../../../src/broker/foundation/common/errors.ts'
import { peerErrors } from '../../../../src/broker/foundation/peers/peer-errors.ts'
import { failureKind } from '../../../../src/broker/foundation/tasks/failures.ts'
import { Tasks } from '../../../../src/broker/foundation/tasks/tasks.ts'
import { AssertionError } from '../../../../src/lib/assert.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

const busy = brokerError('BROKER_BUSY', 'too many requests')
const coded = (code: string): Error => Object.assign(new Error(code), { code })

function setUp(isDue?: () => boolean) {
  const clock = new ManualClock()
  const leadership = { isReady: true, term: 1 }
  const lines: string[] = []
  const fatal: Error[] = []
  const write = (level: string) => (fields: object, message: string) =>
    void lines.push(`${level} ${message} ${JSON.stringify(fields)}`)
  const log = { debug() {}, info: write('info'), warn: write('warn'), error: write('error') }
  const tasks = new Tasks(fakeDeps({ clock, leadership, log, fatal: (error) => fatal.push(error) }))
  const state: { error?: Error | undefined; runs: number } = { runs: 0 }
  tasks.every({ name: 'work', periodMs: 1_000, isLeaderOnly: true, ...(isDue && { isDue }) }, () => {
    state.runs++
    if (state.error !== undefined) throw state.error
  })
  return { clock, leadership, lines, fatal, tasks, state }
}

test.each([
  [new AssertionError('broken'), 'invariant'],
  [new TypeError('undefined is not a function'), 'bug'],
  [new RangeError('invalid length'), 'bug'],
  [coded('ERR_OUT_OF_RANGE'), 'bug'],
  ['text', 'bug'],
  [coded('EIO'), 'fault'],
  [brokerError('BROKER_LIMIT_EXCEEDED', 'full'), 'fault'],
  [brokerError('BROKER_NOT_LEADER', 'deposed'), 'transient'],
  [peerErrors.create('PEER_UNREACHABLE', 'down'), 'transient'],
  [coded('STORE_CLOSED'), 'shutdown'],
])('classifies %s as %s', (error, kind) => {
  expect(failureKind(error)).toBe(kind)
})

test('reports a transient error after 30 seconds, logs it once a minute, and clears it at the next success', () => {
  const { clock, lines, tasks, state } = setUp()
  state.error = busy
  clock.advance(30_000)
  expect([tasks.failing(), lines]).toEqual([[], []])
  clock.advance(100_000)
  expect(tasks.failing()).toMatchObject([{ task: 'work', reason: busy.message, failingForMs: 129_000, isBug: false }])
  state.error = undefined
  clock.advance(5_000)
  expect(tasks.failing()).toEqual([])
  const warning = expect.stringMatching(/^warn .*keeps failing/)
  expect(lines).toEqual([warning, warning, expect.stringMatching(/^info .*no longer failing/)])
})

test('reports a bug at once with its stack trace, and keeps the node and the task running', () => {
  const { clock, lines, fatal, tasks, state } = setUp()
  state.error = new TypeError('oops')
  clock.advance(3_000)
  expect(tasks.failing()).toMatchObject([{ isBug: true }])
  expect([tasks.bugCount, fatal]).toEqual([3, []])
  expect(lines).toEqual([expect.stringMatching(/^error .*TypeError: oops.*tasks\.test\.ts/)])
})

test('stops the node after a failed assertion', () => {
  const { clock, fatal, state } = setUp()
  state.error = new AssertionError('broken')
  clock.advance(1_000)
  expect(fatal).toEqual([state.error])
})

test('reports nothing during repeated elections, and runs only on the leader', () => {
  const { clock, leadership, lines, tasks, state } = setUp()
  state.error = brokerError('BROKER_NOT_LEADER', 'deposed')
  for (; leadership.term <= 10; leadership.term++) {
    leadership.isReady = true
    clock.advance(10_000)
    expect(tasks.failing()).toEqual([])
    leadership.isReady = false
    clock.advance(10_000)
  }
  expect([state.runs, lines]).toEqual([100, []])
})

test('no longer reports the task of a leader that has stepped down', () => {
  const { clock, leadership, tasks, state } = setUp()
  state.error = new TypeError('oops')
  clock.advance(1_000)
  leadership.isReady = false
  expect(tasks.failing()).toEqual([])
})

test('does not count a period in which the task backs off as a success', () => {
  let periods = 0
  const { clock, tasks, state } = setUp(() => periods++ % 10 === 0)
  state.error = busy
  clock.advance(45_000)
  expect([state.runs, tasks.failing().length]).toEqual([5, 1])
})

test('does not overlap runs, counts a run that skips an item as failed, and stops when it is closed', async () => {
  const { clock, tasks } = setUp()
  const gate = Promise.withResolvers<void>()
  let runs = 0
  const task = tasks.every({ name: 'slow', periodMs: 1_000 }, async () => {
    runs++
    task.skipped('message 7', new TypeError('oops'))
    await gate.promise
  })
  const first = task.run()
  clock.advance(5_000)
  gate.resolve()
  await first
  expect([runs, tasks.failing()]).toMatchObject([1, [{ task: 'slow', subject: 'message 7' }]])
  tasks.close()
  task.start()
  expect(clock.armed).toBe(0)
})

test('keeps the failures of subjects apart, however many fail, and forgets those that are no longer attempted', () => {
  const { clock, tasks } = setUp()
  const task = tasks.define({ name: 'shipping' })
  for (let round = 0; round < 3; round++) {
    for (let at = 0; at < 5_000; at++) task.failed(busy, `target-${at}`)
    task.succeeded('healthy')
    clock.advance(20_000)
  }
  expect(tasks.failing()).toMatchObject([{ subject: 'target-0' }])
  clock.advance(30 * 60_000)
  expect(tasks.failing()).toEqual([])
})
