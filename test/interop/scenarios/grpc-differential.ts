/** Runs one gRPC script against RocketMQ's proxy with a stock broker, and against a RaftMQ node. */
import assert from 'node:assert/strict'
import { startCluster } from '../../../src/local-cluster/in-process-cluster.ts'
import { grpcDifferences, prepareGrpcScript, runGrpcScript } from '../differential/grpc.ts'
import { startProxy } from '../support/proxy.ts'
import { leaderAddress } from '../support/raftmq.ts'
import type { Scenario } from '../support/scenario.ts'
import { startStock } from '../support/stock.ts'
import { mismatchOf } from './differential.ts'

export const grpcDifferential: readonly Scenario[] = [
  {
    name: "raw gRPC requests give the same results as through RocketMQ's proxy",
    skip: (target) => (target.name === 'raftmq' ? undefined : "RocketMQ's proxy is the reference"),
    timeoutMs: 400_000,
    isLong: true,
    async run(context) {
      const [raftmq, stock] = await Promise.allSettled([onRaftmq(), onStock()])
      if (raftmq.status === 'rejected') throw raftmq.reason
      if (stock.status === 'rejected') throw new Error(`the script failed on stock RocketMQ: ${stock.reason}`)
      const wrong = [...stock.value].flatMap(([name, expected]) =>
        mismatchOf(name, raftmq.value.get(name) ?? '', expected, grpcDifferences),
      )
      assert.equal(wrong.length, 0, `${wrong.length} of ${stock.value.size} steps:\n${wrong.join('\n')}`)
      context.note(`${stock.value.size} steps, ${Object.keys(grpcDifferences).length} known to differ`)
    },
  },
]

async function onRaftmq(): Promise<ReadonlyMap<string, string>> {
  const cluster = await startCluster({ nodes: 1, grpc: true, properties: { brokerFastFailureEnable: 'false' } })
  try {
    await prepareGrpcScript(await leaderAddress(cluster.namesrv))
    return await runGrpcScript(cluster.grpc ?? '')
  } finally {
    await cluster.close()
  }
}

async function onStock(): Promise<ReadonlyMap<string, string>> {
  const properties = ['enablePropertyFilter=true', 'recallMessageEnable=true']
  const stock = await startStock({ properties })
  try {
    await prepareGrpcScript(await leaderAddress(stock.namesrv))
    const proxy = await startProxy(stock)
    try {
      return await runGrpcScript(proxy.endpoint)
    } finally {
      await proxy.close()
    }
  } finally {
    await stock.close()
  }
}
