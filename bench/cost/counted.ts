/** The process that runs under callgrind. Its descriptors 3 and 4 carry the baton. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { GCProfiler, getHeapStatistics } from 'node:v8'
import { tuneGarbageCollector } from '../../src/process/garbage-collection.ts'
import { startNode } from './group.ts'
import { Load } from './load.ts'
import { Baton, enterLockstep, Order, runUntilIdle } from './lockstep.ts'
import { workloadNamed } from './workloads.ts'

/** A node reads a request in one turn and reacts by the next, and `node:http2` writes in the turn after that. */
const QUIET_TURNS = 3

const [name = '', dir = '', firstPort, mode] = process.argv.slice(2)
const workload = workloadNamed(name)
const site = { dir, firstPort: Number(firstPort), hasGrpc: workload.hasGrpc }
const load = new Load(workload)
const collections = new GCProfiler()
let allocatedBytes = 0

function signalCallgrind(): void {
  if (mode !== 'bytes') process.dlopen({ exports: {} }, join(dir, 'count.node'))
}

function startCounting(): void {
  collections.start()
  allocatedBytes = -getHeapStatistics().used_heap_size
  signalCallgrind()
}

function stopCounting(): void {
  signalCallgrind()
  allocatedBytes += getHeapStatistics().used_heap_size
  for (const { beforeGC, afterGC } of collections.stop().statistics) {
    allocatedBytes += beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize
  }
  writeFileSync(join(dir, 'allocated-bytes'), String(allocatedBytes))
}

enterLockstep()
if (workload.counted !== 'clients') {
  tuneGarbageCollector(process.execArgv)
  await startNode(site, workload.counted)
}
const baton = new Baton(3, 4)
for (let turn = baton.pass(0, 0); turn !== undefined;) {
  const order = turn[1]
  if (order === Order.START_CLIENTS) void load.start(site)
  if (order === Order.SEND_BATCH) load.sendBatch()
  if (order === Order.START_COUNTING) startCounting()
  if (order === Order.STOP_COUNTING) stopCounting()
  const wasActive = await runUntilIdle(turn[0] ?? 0, QUIET_TURNS)
  turn = baton.pass(Number(wasActive), load.done)
}
process.exit(0)
