/** In-process micro-benchmarks of individual components. */
import { join } from 'node:path'
import { benchAppend, benchOpen, benchRead, type CommitLogResult } from '../micro/commit-log.ts'
import { benchConsumeQueue, type ConsumeQueueResult } from '../micro/consume-queue.ts'
import type { MicroResult } from '../micro/micro-result.ts'
import { benchRaftCore } from '../micro/raft-core.ts'
import { benchRecord } from '../micro/record.ts'
import { benchRemoting } from '../micro/remoting.ts'
import { benchSchemas } from '../micro/schemas.ts'
import type { Bench, Measured, Metric, Scenario } from '../scenario.ts'

const SAMPLES = 9
const QUICK_SAMPLES = 3
const DISK_SAMPLES = 3
const RECORDS_PER_ENTRY = 1000
const WAITING = 64

export const micro: Scenario = {
  name: 'micro',
  title: 'components in isolation: Raft, headers and frames, records, the CommitLog, group commit, consume queues',
  run: measure,
}

async function measure(bench: Bench): Promise<Measured> {
  const samples = bench.isQuick ? QUICK_SAMPLES : SAMPLES
  const raft = await benchRaftCore({ samples })
  bench.log('Raft measured')
  const remoting = benchRemoting({ samples })
  bench.log('headers and frames measured')
  const schemas = benchSchemas({ samples })
  bench.log('schemas measured')
  const records = benchRecord({ samples })
  bench.log('records measured')
  const queues = await consumeQueues(bench)
  bench.log('consume queues measured')
  const log = await commitLog(bench)
  return {
    metrics: [
      ...[...raft, ...remoting, ...schemas, ...records, ...queues].map(metricOf),
      ...log,
      ...(await groupCommit(bench)),
    ],
    notes: [],
  }
}

const metricOf = ({ name, nanoseconds }: MicroResult): Metric => ({ name, unit: 'ns', values: nanoseconds })

async function consumeQueues(bench: Bench): Promise<readonly MicroResult[]> {
  const entries = bench.isQuick ? 500 : 4_000
  const costs: MicroResult[] = []
  for (const queues of [1, 1_000]) {
    const results: ConsumeQueueResult[] = []
    for (let sample = 0; sample < DISK_SAMPLES; sample++) {
      results.push(
        await benchConsumeQueue({ directory: join(bench.dir, `queues-${queues}-${sample}`), queues, entries }),
      )
    }
    const of = (name: string, rate: (result: ConsumeQueueResult) => number): MicroResult => ({
      name: `consume queues (${queues}): ${name}`,
      nanoseconds: results.map((result) => 1e9 / rate(result)),
    })
    costs.push(
      of('dispatch a record', (result) => result.dispatchesPerSecond),
      of('pull a record, 32 at a time', (result) => result.pulledPerSecond),
    )
  }
  return costs
}

async function commitLog(bench: Bench): Promise<readonly Metric[]> {
  const entries = bench.isQuick ? 100 : 1_000
  const metrics: Metric[] = []
  for (const mode of ['async', 'sync'] as const) {
    const results: CommitLogResult[] = []
    const path = (sample: number): string => join(bench.dir, `log-${mode}-${sample}`)
    for (let sample = 0; sample < DISK_SAMPLES; sample++) {
      const append = { mode, entries, recordsPerEntry: RECORDS_PER_ENTRY, ahead: 8 }
      results.push(await benchAppend({ ...append, directory: path(sample) }))
      bench.log(`CommitLog, ${mode} flush: ${results.at(-1)?.recordsPerSecond} records/s`)
    }
    const of = (name: string, unit: string, value: (result: CommitLogResult) => number): Metric => ({
      name: `CommitLog, ${mode} flush: ${name}`,
      unit,
      values: results.map(value),
    })
    metrics.push(
      of('CPU time per record', 'ns', (result) => result.cpuMicrosPerRecord * 1000),
      of('append until durable, p50', 'ms', (result) => result.flushMs.p50),
      of('append until durable, p99', 'ms', (result) => result.flushMs.p99),
      of('appended', 'records/s', (result) => result.recordsPerSecond),
    )
    if (mode === 'sync') {
      const { megabytesPerSecond } = await benchRead(path(0))
      const clean = await benchOpen(path(1), false)
      const killed = await benchOpen(path(1), true)
      metrics.push(
        { name: 'CommitLog: sequential read', unit: 'MB/s', values: [megabytesPerSecond] },
        { name: 'CommitLog: open after a clean stop', unit: 'ms', values: [clean.openMs] },
        { name: 'CommitLog: open after a kill', unit: 'ms', values: [killed.openMs] },
      )
    }
  }
  return metrics
}

/** The CPU cost of a small entry when many share one fsync. */
async function groupCommit(bench: Bench): Promise<readonly Metric[]> {
  const entries = bench.isQuick ? 2_000 : 20_000
  const nanoseconds: number[] = []
  for (let sample = 0; sample < DISK_SAMPLES; sample++) {
    const append = { mode: 'sync', entries, recordsPerEntry: 1, ahead: WAITING } as const
    const { cpuMicrosPerRecord } = await benchAppend({
      ...append,
      directory: join(bench.dir, `group-commit-${sample}`),
    })
    nanoseconds.push(cpuMicrosPerRecord * 1_000)
  }
  return [metricOf({ name: `group commit: an entry of one record, ${WAITING} waiting`, nanoseconds })]
}
