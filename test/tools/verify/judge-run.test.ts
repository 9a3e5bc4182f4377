import { expect, test } from 'vitest'
import type { RoundsResult } from '../../../src/tools/faults/rounds.ts'
import { HistoryChecker } from '../../../src/tools/history/checker.ts'
import type { HistoryEvent } from '../../../src/tools/history/events.ts'
import { judgeRun } from '../../../src/tools/verify/judge-run.ts'
import { DEFAULT_LIMITS } from '../../../src/tools/verify/round-losses.ts'
import { declaredLoss, GROUP_AHEAD_MS, observedRound } from './observed-round.ts'

/** The statuses of a run of 3 s, with a round in its second second. Sends fail if they are sent in the given period. */
async function statusesOf(fromMs: number, untilMs: number, timeoutMs = 0) {
  const events: HistoryEvent[] = []
  let queueOffset = 0
  for (let atMs = 0; atMs < 3_000; atMs += 10) {
    const message = { producer: 0, sequence: atMs, atMs }
    events.push({ ...message, type: 'sent' })
    if (atMs >= fromMs && atMs < untilMs) events.push({ ...message, type: 'failed', atMs: atMs + timeoutMs, code: 'X' })
    else {
      const position = { ...message, queue: 'T@a@0', queueOffset: queueOffset++ }
      events.push({ ...position, type: 'acknowledged', mayBeDuplicate: false })
      events.push({ ...position, type: 'received', reader: 'reader' })
    }
  }
  const observed = { rounds: [observedRound('power-loss', 1_000, 2)], declared: [], stopReason: null }
  const { safety, recovery } = await verdictOf(events, observed)
  return [safety.status, recovery.status]
}

async function verdictOf(events: readonly HistoryEvent[], observed: RoundsResult) {
  const checker = new HistoryChecker()
  for (const event of events) checker.append(event)
  const { verdict } = await judgeRun({
    checker,
    events: () => events,
    startMs: 0,
    endMs: 3_000,
    bodyBytes: 128,
    faults: [{ plan: { broker: 'a', limits: DEFAULT_LIMITS, simulated: [] }, observed }],
    recovery: { silentBrokers: [], nodes: 3, missingNodes: 0 },
    replicas: [],
    readError: null,
  })
  return verdict
}

/** The safety of a run with async replication that loses the ten messages sent from 900 to 990 ms. */
async function safetyOf(
  declarations: readonly (readonly [fromMs: number, untilMs: number, maxMessages: number])[],
  stopReason: string | null = null,
) {
  const events: HistoryEvent[] = []
  for (let atMs = 0; atMs < 3_000; atMs += 10) {
    const message = { producer: 0, sequence: atMs, atMs }
    const position = { ...message, queue: 'T@a@0', queueOffset: atMs / 10 - (atMs < 1_000 ? 0 : 10) }
    events.push({ ...message, type: 'sent' }, { ...position, type: 'acknowledged', mayBeDuplicate: false })
    if (atMs < 900 || atMs >= 1_000) events.push({ ...position, type: 'received', reader: 'reader' })
  }
  const declared = declarations.map(([fromMs, untilMs, maxMessages], at) => ({
    ...declaredLoss(2 + at, false),
    maxBytes: maxMessages * 128,
    acknowledgedFromMs: GROUP_AHEAD_MS + fromMs,
    acknowledgedUntilMs: GROUP_AHEAD_MS + untilMs,
  }))
  const rounds = [observedRound('kill-lagging', 1_000, 3, { flush: 'sync', replication: 'async' })]
  return (await verdictOf(events, { rounds, declared, stopReason })).safety
}

test("a lost message must lie in a declared interval, which is on the group's clock", async () => {
  expect((await safetyOf([[900, 1_500, 10]])).status).toBe('passed')
  expect((await safetyOf([[920, 1_500, 10]])).problems).toEqual(['lost: 1'])
})

test('a loss may not use the bound of another one in its round', async () => {
  const { problems } = await safetyOf([
    [900, 1_200, 9],
    [1_300, 1_500, 100],
  ])
  expect(problems).toEqual([expect.stringMatching(/^lost beyond the bound: 10 messages .* at most 9 were declared$/)])
})

test('an interrupt does not turn the allowed loss of a completed round into a violation', async () => {
  expect((await safetyOf([[900, 1_500, 10]], 'interrupted')).status).toBe('inconclusive')
})

test('sends that fail during a fault do not fail recovery, even if they time out after it', async () => {
  expect(await statusesOf(1_000, 2_000)).toEqual(['passed', 'passed'])
  expect(await statusesOf(1_000, 2_000, 900)).toEqual(['passed', 'passed'])
})

test('sends that fail before the first fault do not change the verdict', async () => {
  expect(await statusesOf(0, 800)).toEqual(['passed', 'passed'])
})

test('sends that fail after the recovery fail it', async () => {
  expect(await statusesOf(2_100, 2_900)).toEqual(['passed', 'failed'])
})
