/** The process that runs under callgrind. Its descriptors 3 and 4 carry the baton. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { GCProfiler, getHeapStatistics } from 'node:v8'
import { tuneGarbageCollector } from '../../src/process/garbage-collection.ts'
import { parseJson } from '../../testkit/json.ts'
import { signalCallgrind } from './callgrind.ts'
import { type Site, startNode } from './group.ts'
import { Load } from './load.ts'
import { Baton, enterLockstep, Order, QUIET_TURNS, runUntilIdle } from './lockstep.ts'
import { LockstepThreads } from './threads.ts'
import { workloadOf } from './workloads.ts'

const [variant = '', siteText = '', mode] = process.argv.slice(2)
const workload = workloadOf(parseJson(variant))
const site = parseJson<Site>(siteText)
const { dir } = site
const addon = mode === 'bytes' ? undefined : join(dir, 'count.node')
const threads = new LockstepThreads(workload.ioThreads, addon)
const load = new Load(workload)
const collections = new GCProfiler()
let allocatedBytes = 0

function startCounting(): void {
  collections.start()
  allocatedBytes = -getHeapStatistics().used_heap_size
  signalCallgrind(addon)
}

function stopCounting(): void {
  signalCallgrind(addon)
  allocatedBytes += getHeapStatistics().used_heap_size
  for (const { beforeGC, afterGC } of collections.stop().statistics) {
    allocatedBytes += beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize
  }
  writeFileSync(join(dir, 'allocated-bytes'), String(allocatedBytes))
}

enterLockstep()
if (workload.counted !== 'clients') {
  tuneGarbageCollector(process.execArgv)
  await startNode(site, workload.counted, workload.ioThreads, threads)
  threads.begin()
}
const baton = new Baton(3, 4)
for (let turn = baton.pass(0, 0); turn !== undefined;) {
  const order = turn[1]
  if (order === Order.START_CLIENTS) void load.start(site)
  if (order === Order.SEND_BATCH) load.sendBatch()
  if (order === Order.START_COUNTING) startCounting()
  if (order === Order.STOP_COUNTING) stopCounting()
  const nowMs = turn[0] ?? 0
  const hadInput = threads.run(nowMs, order)
  const isMainActive = await runUntilIdle(nowMs, QUIET_TURNS)
  const wasActive = (isMainActive && threads.run(nowMs)) || isMainActive || hadInput
  turn = baton.pass(Number(wasActive), load.done)
}
process.exit(0)
