import { spawn } from 'node:child_process'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import { type LoadRun, runLoad } from '../../bench/load/load-process.ts'
import { compilingFromNow, untilCompiled } from '../../bench/peers/compilers.ts'
import { type Thread, threadsOf } from '../../bench/process-usage.ts'
import { ManualClock } from '../support/manual-clock.ts'

const compiler = (ticks: number, id = 1): Thread => ({ id, name: 'C2 CompilerThre', ticks })
const sender = (ticks: number, id = 2): Thread => ({ id, name: 'SendMessageThre', ticks })

/** The seconds that `untilCompiled` waits, given the threads' CPU time at each second. */
async function waitedFor(threads: (second: number) => readonly Thread[]): Promise<number | string> {
  const clock = new ManualClock()
  const second = (): number => clock.monotonicMs() / 1_000
  const waited = untilCompiled(() => threads(second()), clock).then(second, String)
  while (clock.armed > 0) {
    clock.advance(1_000)
    await nextTurn()
  }
  return waited
}

describe('JIT compiler detection', () => {
  test("computes the compilers' CPU share while threads start and exit", () => {
    let threads = [compiler(500), sender(100), sender(9_000, 3)]
    const compiling = compilingFromNow(() => threads)
    threads = [compiler(520), sender(175), compiler(5, 4)]
    expect(compiling()).toBe(25)
  })

  test.each([20, 300])('waits for compilers that are busy for %i s', async (busy) => {
    expect(await waitedFor((second) => [compiler(10 * Math.min(second, busy)), sender(100 * second)])).toBe(busy + 5)
  })

  test('fails if the compilers never become idle', async () => {
    expect(await waitedFor((second) => [compiler(second), sender(second)])).toContain('not warm after 600 s')
  })

  test('checks only once if thread statistics are unavailable', async () => {
    expect(await waitedFor(() => [])).toBe(5)
  })

  test.skipIf(process.platform !== 'linux')('lists the threads of a process', () => {
    expect(threadsOf(process.pid).find(({ id }) => id === process.pid)?.ticks).toBeGreaterThan(0)
    expect(threadsOf(0)).toEqual([])
  })
})

describe('a load generator after its warm-up', () => {
  const program = `const emit = (line) => console.log(JSON.stringify(line))
    emit({ warmed: 'w' })
    process.stdin.once('data', () => {
      emit({ end: 'w', messages: 7, failed: 0, seconds: 1, p50: 1, p99: 1, p999: 1, max: 1 })
      process.stdin.destroy()
    })`
  const run: LoadRun = {
    spawn,
    program: { command: process.execPath, args: ['-e', program] },
    address: 'nowhere',
    topic: 'T',
    workloads: [{ name: 'w', title: 'w', clients: 1, inFlight: 1, bodyBytes: 1, warmSeconds: 0, seconds: 0 }],
  }

  test('starts measuring on request', async () => {
    const stats = await runLoad({ ...run, untilWarm: () => nextTurn() })
    expect(stats.get('w')?.messages).toBe(7)
  })

  test('is killed with the reason if the servers never become warm', async () => {
    await expect(runLoad({ ...run, untilWarm: () => Promise.reject(new Error('cold')) })).rejects.toThrow(/cold$/)
  })
})
