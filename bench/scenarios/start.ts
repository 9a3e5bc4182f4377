/** The startup time of a new cluster, and the memory of its idle nodes. */
import { join } from 'node:path'
import { raftmqUp } from '../../testkit/raftmq-up.ts'
import { Producer } from '../../src/client/index.ts'
import { sleep, systemClock } from '../../src/lib/clock.ts'
import { TOPIC } from '../group.ts'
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
