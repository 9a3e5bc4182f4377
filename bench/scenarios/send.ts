/** Peak send throughput as a user measures it: `raftmq bench send` against `raftmq up`. */
import { join } from 'node:path'
import { raftmqUp, runRaftmq } from '../../testkit/raftmq-up.ts'
import { numberAt } from '../json-path.ts'
import { CpuPerMessage, meanOfRole } from '../load/cpu-per-message.ts'
import { IN_FLIGHT } from '../load/loads.ts'
import { Samples, type Scenario } from '../scenario.ts'

/** Runs `raftmq bench send` with 128-byte bodies and returns its JSON report. */
export function benchSend(namesrv: string, seconds: number): Promise<string> {
  const load = ['--size', '128', '--in-flight', String(IN_FLIGHT), '--seconds', String(seconds)]
  return runRaftmq(['bench', 'send', '-n', namesrv, ...load, '--json'])
}

export const send: Scenario = {
  name: 'send',
  title: `peak throughput with async and sync flush, 128 B, ${IN_FLIGHT} in flight`,
  async run(bench) {
    const samples = new Samples()
    for (let round = 1; round <= bench.rounds; round++) {
      for (const flush of ['async', 'sync'] as const) {
        const dir = join(bench.dir, `${flush}-${round}`)
        const cluster = await raftmqUp({ dir, flush, spawn: (...args) => bench.children.start(...args) })
        try {
          await benchSend(cluster.namesrv, bench.isQuick ? 1 : 3)
          const cpu = new CpuPerMessage(cluster.nodes)
          cpu.begin()
          const report = await benchSend(cluster.namesrv, bench.isQuick ? 2 : 10)
          const value = (...path: string[]): number => numberAt(report, ...path)
          const micros = cpu.end(value('acknowledged'))
          samples.add(`${flush} flush: throughput`, '/s', value('acksPerSecond'))
          samples.add(`${flush} flush: p50`, 'ms', value('latencyMs', 'p50'))
          samples.add(`${flush} flush: p99`, 'ms', value('latencyMs', 'p99'))
          samples.add(`${flush} flush: leader CPU per message`, 'µs', ...meanOfRole(micros, /^leader$/))
          samples.add(`${flush} flush: follower CPU per message`, 'µs', ...meanOfRole(micros, /^follower$/))
          bench.log(`round ${round}, ${flush} flush: ${Math.round(value('acksPerSecond'))}/s`)
        } finally {
          await cluster.stop()
        }
      }
    }
    return { metrics: samples.metrics, notes: [] }
  },
}
