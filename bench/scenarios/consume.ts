/** Catch-up throughput: `raftmq bench consume` reads a topic from the start, with a new group in each round. */
import { runRaftmq } from '../../testkit/raftmq-up.ts'
import { numberAt } from '../json-path.ts'
import { withGroup } from '../group.ts'
import { Samples, type Scenario } from '../scenario.ts'
import { benchSend } from './send.ts'

export const consume: Scenario = {
  name: 'consume',
  title: 'push consumer throughput over a backlog of at least 1,000,000 messages, 128 B',
  run: (bench) =>
    withGroup(bench, { flush: 'async' }, async ({ namesrv }) => {
      let stored = 0
      while (stored < (bench.isQuick ? 10_000 : 1_000_000)) {
        stored += numberAt(await benchSend(namesrv, bench.isQuick ? 1 : 5), 'acknowledged')
        bench.log(`${stored} messages stored`)
      }
      const samples = new Samples()
      for (let round = 0; round < bench.rounds; round++) {
        // The command exits early when it reaches the end of the topic.
        const report = await runRaftmq(['bench', 'consume', '-n', namesrv, '--json', '--seconds', '60'])
        const consumed = numberAt(report, 'messages')
        if (consumed < stored) throw new Error(`consumed only ${consumed} of ${stored} acknowledged messages`)
        samples.add('throughput', '/s', numberAt(report, 'messagesPerSecond'))
      }
      return { metrics: samples.metrics, notes: [`Backlog: ${stored} messages.`] }
    }),
}
