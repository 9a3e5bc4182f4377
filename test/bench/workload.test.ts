import { describe, expect, test } from 'vitest'
import { saturating } from '../../bench/load/loads.ts'
import { quickWorkload, readLoadLine } from '../../bench/load/workload.ts'

describe('workloads', () => {
  test('are short in a quick run', () => {
    expect(quickWorkload(saturating('peak')).seconds).toBeLessThanOrEqual(2)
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
