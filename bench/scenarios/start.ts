/** Startup time: a new cluster, and a node with a large log. */
import { statfsSync } from 'node:fs'
import { join } from 'node:path'
import { raftmqUp } from '../../testkit/raftmq-up.ts'
import { Producer } from '../../src/client/index.ts'
import { sleep, systemClock } from '../../src/lib/clock.ts'
import { runWorkload, timeRestart, TOPIC, withGroup } from '../group.ts'
import { saturating } from '../load/loads.ts'
import { rssMegabytesOf } from '../process-usage.ts'
import { Samples, type Scenario } from '../scenario.ts'

export const start: Scenario = {
  name: 'start',
  title: 'time from `raftmq up` to the first acknowledged send, and memory of idle nodes',
  async run(bench) {
    const samples = new Samples()
    for (let round = 0; round < bench.rounds; round++) {
      const startMs = systemClock.monotonicMs()
      const cluster = await raftmqUp({
        dir: join(bench.dir, String(round)),
        spawn: (...args) => bench.children.start(...args),
      })
      const producer = new Producer({ namesrv: cluster.namesrv, group: 'bench' })
      try {
        await producer.start()
        await producer.send({ topic: TOPIC, body: 'first' })
        samples.add('first acknowledged send', 'ms', systemClock.monotonicMs() - startMs)
        await sleep(systemClock, bench.isQuick ? 500 : 5_000)
        samples.add('RSS of an idle node', 'MB', ...cluster.nodes.map(({ pid }) => rssMegabytesOf(pid)))
      } finally {
        await producer.close()
        await cluster.stop()
      }
    }
    return { metrics: samples.metrics, notes: [] }
  },
}

export const restart: Scenario = {
  name: 'restart',
  title: 'restart time of a node with a 5 GB log, after kill -9 and after a clean stop',
  async run(bench) {
    const logBytes = bench.isQuick ? 5e7 : 5e9
    const { bavail, bsize } = statfsSync(bench.dir)
    if (bavail * bsize < 4 * logBytes) {
      return { skipped: `needs ${(4 * logBytes) / 1e9} GB of free space in ${bench.dir}` }
    }
    return withGroup(bench, {}, async (cluster) => {
      const samples = new Samples()
      const fill = saturating('fill', { bodyBytes: 32_768, warmSeconds: 0, seconds: 2 })
      for (let stored = 0; stored < logBytes; ) {
        const { messages } = await runWorkload(bench, cluster, fill)
        if (messages === 0) throw new Error(`the group stopped acknowledging sends after ${stored} bytes`)
        stored += messages * fill.bodyBytes
      }
      for (let round = 0; round < bench.rounds; round++) {
        for (const node of cluster.nodes) {
          // Recent writes give crash recovery a log tail to scan.
          await runWorkload(bench, cluster, saturating('tail', { warmSeconds: 0, seconds: 1 }))
          samples.add('ready after kill -9', 'ms', await timeRestart(cluster, node, 'kill'))
          samples.add('ready after a clean stop', 'ms', await timeRestart(cluster, node, 'stop'))
        }
      }
      return { metrics: samples.metrics, notes: [] }
    })
  },
}
