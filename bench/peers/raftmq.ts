/** RaftMQ as a contender: three nodes with sync flush and sync replication, started by `raftmq up`. */
import { raftmqUp } from '../../testkit/raftmq-up.ts'
import type { RunContext, Running } from './contender.ts'
import { createTopic } from './topics.ts'

/** @param runtime the Node.js executable. @param settings further lines of the nodes' configuration. */
export async function startRaftmq(
  { dir, children }: RunContext,
  runtime: string,
  settings: readonly string[] = [],
): Promise<Running> {
  const cluster = await raftmqUp({
    dir,
    flush: 'sync',
    settings,
    spawn: (_, ...args) => children.start(runtime, ...args),
  })
  const { namesrv, nodes } = cluster
  return {
    address: namesrv,
    pids: nodes.map(({ pid }) => pid),
    createTopic: (topic) => createTopic(namesrv, topic),
    output: () => cluster.stderr(),
    close: () => cluster.stop(),
  }
}
