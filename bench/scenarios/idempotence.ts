/** The cost of idempotent sends and of a deduplication window. The variants alternate on one cluster per round. */
import { join } from 'node:path'
import { raftmqUp, runRaftmq } from '../../testkit/raftmq-up.ts'
import { numberAt } from '../json-path.ts'
import { IN_FLIGHT } from '../load/loads.ts'
import { Samples, type Scenario } from '../scenario.ts'

const WINDOWED = 'Windowed'

const loads = {
  [`${IN_FLIGHT} in flight, batched`]: ['--in-flight', String(IN_FLIGHT)],
  '64 producers, one message per request': ['--in-flight', '1', '--connections', '64'],
}

const variants = {
  'not idempotent': ['--no-idempotent'],
  idempotent: [],
  'idempotent, with a window': ['--topic', WINDOWED],
}

export const idempotence: Scenario = {
  name: 'idempotence',
  title: 'send throughput without idempotence, with it, and with a deduplication window, 128 B, sync flush',
  async run(bench) {
    const samples = new Samples()
    for (let round = 1; round <= bench.rounds; round++) {
      const dir = join(bench.dir, `round-${round}`)
      const cluster = await raftmqUp({ dir, flush: 'sync', spawn: (...args) => bench.children.start(...args) })
      const run = (...args: string[]): Promise<string> => runRaftmq([...args, '-n', cluster.namesrv, '--json'])
      try {
        await run('topic', 'create', WINDOWED, '--deduplication-window-ms', '60000')
        await run('bench', 'send', '--seconds', bench.isQuick ? '1' : '3')
        const rotated = Object.entries(variants)
        rotated.push(...rotated.splice(0, round % rotated.length))
        for (const [load, loadArgs] of Object.entries(loads)) {
          for (const [variant, args] of rotated) {
            const report = await run('bench', 'send', ...loadArgs, ...args, '--seconds', bench.isQuick ? '1' : '5')
            const perSecond = numberAt(report, 'acksPerSecond')
            samples.add(`${load}: ${variant}`, '/s', perSecond)
            bench.log(`round ${round}, ${load}, ${variant}: ${Math.round(perSecond)}/s`)
          }
        }
      } finally {
        await cluster.stop()
      }
    }
    return { metrics: samples.metrics, notes: [] }
  },
}
