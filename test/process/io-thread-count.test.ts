import { expect, test } from 'vitest'
import { defaultIoThreads, LOCAL_NODES, nodeIoThreads } from '../../src/process/io-thread-count.ts'

const GIB = 2 ** 30

test.for([
  [1, 8, 0],
  [2, 8, 0],
  [3, 8, 1],
  [4, 8, 2],
  [8, 8, 4],
  [64, 64, 4],
  [8, 1, 2],
  [8, 0.25, 0],
] as const)('%i cores and %f GiB get %i I/O threads', ([cores, gibibytes, threads]) => {
  expect(defaultIoThreads(cores, gibibytes * GIB)).toBe(threads)
})

test.for([
  [8, 64, 0],
  [12, 64, 2],
  [24, 64, 4],
  [24, 2, 1],
] as const)('three local nodes on %i cores and %i GiB get %i I/O threads each', ([cores, gibibytes, threads]) => {
  expect(nodeIoThreads({ [LOCAL_NODES]: '3' }, cores, gibibytes * GIB)).toBe(threads)
})
