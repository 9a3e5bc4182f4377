/** RaftMQ as a contender: three nodes started by `raftmq up`. */
import { raftmqUp } from '../../testkit/raftmq-up.ts'
import { ownLoad } from '../load/load-process.ts'
import type { Contender } from './contender.ts'
import { javaLoad } from './java-load.ts'

type Flush = 'sync' | 'async'

export const raftmqUnderJava = (flush: Flush): Contender => raftmq(flush, javaLoad)

export const raftmqUnderOwnClient = (flush: Flush): Contender => raftmq(flush, () => Promise.resolve(ownLoad))

function raftmq(flush: Flush, load: Contender['load']): Contender {
  return {
    title: `RaftMQ, 3 nodes, ${flush} flush, sync replication`,
    load,
    async start({ dir, children }) {
      const cluster = await raftmqUp({ dir, flush, spawn: (...args) => children.start(...args) })
      return {
        address: cluster.namesrv,
        nodes: async () =>
          (await cluster.status()).flatMap(({ pid, role = '' }) => (typeof pid === 'number' ? [{ pid, role }] : [])),
        output: () => cluster.stderr(),
        close: () => cluster.stop(),
      }
    },
  }
}
