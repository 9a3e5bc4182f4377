import { describe, expect, test } from 'vitest'
import { comparisons } from '../../bench/peers/comparisons.ts'
import { outcomeOf } from '../../bench/peers/outcome.ts'
import type { RunResult } from '../../bench/peers/run-contender.ts'
import { quickWorkload, readLoadLine, readWorkloadArgument, workloadArgument } from '../../bench/load/workload.ts'
import { present } from '../../src/lib/assert.ts'

describe('workloads', () => {
  const all = comparisons.flatMap(({ entrants }) => entrants.flatMap(({ workloads }) => workloads))

  test('survive encoding as an argument', () => {
    for (const workload of all) {
      const parsed = readWorkloadArgument(workloadArgument(workload))
      expect(parsed).toEqual({ ...workload, title: workload.name })
    }
    expect(() => readWorkloadArgument('x:1:1')).toThrow('invalid workload: x:1:1')
    expect(() => readWorkloadArgument('x:1:1:128:0:a:1:0')).toThrow('invalid workload')
  })

  test('are short in a quick run', () => {
    for (const workload of all) expect(quickWorkload(workload).seconds).toBeLessThanOrEqual(2)
  })

  test('have result lines that are separated from library output and validated', () => {
    expect(readLoadLine('WARN: something')).toBeUndefined()
    expect(readLoadLine('{"begin":"one"}')).toEqual({ event: 'begin', name: 'one' })
    const end = '{"end":"one","messages":10,"failed":1,"seconds":2.5,"p50":0.1,"p99":0.2,"p999":0.3,"max":0.4}'
    const stats = { messages: 10, failed: 1, seconds: 2.5, p50: 0.1, p99: 0.2, p999: 0.3, max: 0.4 }
    expect(readLoadLine(end)).toEqual({ event: 'end', name: 'one', stats })
    expect(() => readLoadLine('{"end":"one","messages":10}')).toThrow('lacks "failed"')
  })
})

function turn(rate: number, failed = 0): RunResult {
  const stats = { messages: rate * 10, failed, seconds: 10, p50: 1, p99: 2, p999: 3, max: 4 }
  const result = { stats, cpu: [], stolenPercent: undefined, compilingPercent: undefined }
  return { workloads: new Map([['sync64', result]]), memory: [] }
}

describe('a comparison', () => {
  const dledger = present(
    comparisons.find(({ name }) => name === 'dledger'),
    'dledger exists',
  )

  test('takes ratios within each round and reports failed sends', () => {
    const { metrics, notes } = outcomeOf(dledger, [
      [turn(300), turn(100)],
      [turn(40), turn(10, 2)],
    ])
    expect(metrics[0]).toEqual({
      name: '64 synchronous threads, throughput: RaftMQ ÷ DLedger',
      unit: '×',
      values: [3, 4],
    })
    expect(notes).toEqual(['DLedger: 64 synchronous threads: 2 messages failed'])
  })

  test('gives both systems the same workloads and the other system at least as much warm-up', () => {
    for (const [ours, theirs] of comparisons.map(({ entrants }) => entrants)) {
      expect(theirs.workloads).toEqual(
        ours.workloads.map((workload) => ({
          ...workload,
          warmSeconds: expect.toSatisfy((seconds: number) => seconds >= workload.warmSeconds),
        })),
      )
    }
  })
})
