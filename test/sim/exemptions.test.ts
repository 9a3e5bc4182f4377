import { expect, test } from 'vitest'
import { allowedLossesOf, declaredLossOf } from '../../sim/node/declared-loss.ts'
import type { Machine } from '../../sim/node/machine.ts'
import { ModeTracker } from '../../sim/node/mode-tracker.ts'
import { WallClocks } from '../../sim/node/wall-clocks.ts'
import { ProcessClock, WALL_START_MS } from '../../sim/runtime/process-clock.ts'
import { Scheduler } from '../../sim/runtime/scheduler.ts'
import { shaped } from '../../testkit/json.ts'

const HOUR_MS = 3_600_000
const at = (ms: number) => ({ fromMs: ms, untilMs: ms })

/** One clock is an hour ahead from 2 s until 3 s. */
function jumpedClocks(): WallClocks {
  const scheduler = new Scheduler()
  const clocks = new WallClocks(scheduler)
  const clock = new ProcessClock(scheduler, (work) => work())
  scheduler.at(2_000, () => clocks.jump(clock, HOUR_MS))
  scheduler.at(3_000, () => clocks.restore())
  scheduler.step(Infinity)
  scheduler.step(Infinity)
  return clocks
}

test('a clock jump is an exemption only until the group has corrected its time', () => {
  const clocks = jumpedClocks()
  const isShifted = [1_999, 2_000, 10_000, 10_001].map((ms) => clocks.isShifted(at(WALL_START_MS + ms)))
  expect(isShifted).toEqual([false, true, true, false])
})

test.each([true, false])('async replication ends with a change whose acknowledgement is %s', (isAcknowledged) => {
  const clock = { nowMs: 0 }
  const modes = new ModeTracker({ flush: 'sync', replication: 'async' }, clock)
  const finish = modes.beginChange({ flush: 'async', replication: 'sync' })
  clock.nowMs = 100
  finish(isAcknowledged)
  expect([100, 101].map((ms) => modes.wasReplicationAsync(at(ms)))).toEqual([true, !isAcknowledged])
})

/** What a declaration excuses, if its leader was elected after 5 s. */
function excused(interval: readonly number[], { isCorrupted = false, wallClocks = new WallClocks(new Scheduler()) }) {
  const [acknowledgedFromMs, acknowledgedUntilMs] = interval.map((ms) => WALL_START_MS + ms)
  const rows = [{ term: 2, maxBytes: 1_000, isUnclean: false, acknowledgedFromMs, acknowledgedUntilMs }]
  const cluster = {
    wallClocks,
    electedMs: () => WALL_START_MS + 5_000,
    machinesOf: () => [shaped<Machine>({ disk: { isCorrupted } })],
  }
  const declared = declaredLossOf(new Map([['raftmq.losses', JSON.stringify(rows)]]), cluster)
  return allowedLossesOf(declared, 100).map(({ fromMs, untilMs }) => [fromMs, untilMs])
}

test('a declared loss ends soon after its election, whatever the group says', () => {
  expect(excused([4_000, 5_200], {})).toEqual([[3_999, 5_201]])
  expect(excused([4_000, HOUR_MS], {})).toEqual([[3_999, 5_751]])
  expect(excused([HOUR_MS, 2 * HOUR_MS], { wallClocks: jumpedClocks() })).toEqual([[1_749, 5_751]])
})

test('a loss without an interval needs a fault that explains it', () => {
  expect(excused([], {})).toEqual([])
  expect(excused([], { isCorrupted: true })).toEqual([[-1, 5_751]])
})
