/** RaftMQ as a contender: three nodes with sync flush and sync replication, started by `raftmq up`. */
import { raftmqUp } from '../../testkit/raftmq-up.ts'
import type { RunContext, Running } from './contender.ts'

export async function startRaftmq({ dir, children }: RunContext): Promise<Running> {
  const cluster = await raftmqUp({ dir, flush: 'sync', spawn: (...args) => children.start(...args) })
  return {
    address: cluster.namesrv,
    nodes: async () =>
      (await cluster.status()).flatMap(({ pid, role = '' }) => (typeof pid === 'number' ? [{ pid, role }] : [])),
    output: () => cluster.stderr(),
    close: () => cluster.stop(),
  }
}
