import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { Admin, Producer, PushConsumer } from '../../../src/client/index.ts'
import { localNamesrvOptions } from '../../../src/local-cluster/cluster-directory.ts'
import { unusedPorts } from '../../../src/local-cluster/free-ports.ts'
import { startNamesrv } from '../../../src/process/start-namesrv.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { systemRandom } from '../../../src/lib/prng.ts'
import { until } from '../../support/until.ts'
import { leaderOf, runtimeInfo } from '../support/cluster-state.ts'
import { startCluster } from '../../support/cluster.ts'
import { LocalProposals } from '../../../src/broker/foundation/replication/proposals.ts'
import { busy } from '../../../src/broker/foundation/replication/proposal-outcomes.ts'

async function scrape(port: number): Promise<(name: string, label?: string) => number> {
  const lines = (await (await fetch(`http://127.0.0.1:${port}/metrics`)).text()).split('\n')
  return (name, label = '') =>
    Number(lines.find((line) => line.startsWith(`${name}{`) && line.includes(label))?.replace(/.* /, ''))
}

test('a node reports latencies, elections and rejections', async () => {
  const [port = 0] = await unusedPorts(1, systemRandom)
  const properties = { metricsExporterType: 'PROM', metricsPromExporterPort: String(port) }
  await using cluster = await startCluster({ nodes: 1, properties })
  const { namesrv } = cluster
  using admin = new Admin({ namesrv })
  await admin.createTopic({ topic: 't' })
  await using producer = new Producer({ namesrv })
  await producer.start()
  for (let sent = 0; sent < 5; sent++) await producer.send({ topic: 't', body: 'x' })
  await using consumer = new PushConsumer({ namesrv, group: 'g', from: 'first' }).subscribe('t')
  await consumer.start()
  let consumed = 0
  for await (const _ of consumer) if (++consumed === 5) break
  await expect(admin.transferLeader({ broker: 'broker-a', to: 'n9' })).rejects.toThrow()

  const value = await scrape(port)
  expect(value('raftmq_send_latency_seconds_count')).toBe(5)
  for (const name of ['send', 'commit', 'fsync', 'delivery']) {
    const metric = `raftmq_${name}_latency_seconds`
    expect(value(`${metric}_count`), name).toBeGreaterThanOrEqual(5)
    expect(value(`${metric}_bucket`, 'le="+Inf"'), name).toBe(value(`${metric}_count`))
    expect(value(`${metric}_sum`), name).toBeGreaterThan(0)
  }
  expect([value('raftmq_elections_total'), value('raftmq_leader_changes_total')]).toEqual([1, 1])
  expect(value('raftmq_rejections_total', 'BROKER_REJECTED')).toBe(1)
  expect(value('raftmq_rejections_total', 'reason="BROKER_BUSY",cause="logWait"')).toBe(0)
  await until(
    'the event loop is sampled',
    async () => (await scrape(port))('raftmq_event_loop_delay_seconds_count') > 0,
  )

  const runtime = await runtimeInfo(leaderOf(cluster))
  for (const key of ['putLatency99', 'putLatency999', 'putMessageEntireTimeMax', 'getMessageEntireTimeMax']) {
    expect(Number(runtime.get(key)), key).toBeGreaterThan(0)
  }
  const distribution = runtime.get('putMessageDistributeTime')?.trim().split(' ') ?? []
  expect(distribution).toHaveLength(13)
  expect(distribution.reduce((sum, part) => sum + Number(part.split(':')[1]), 0)).toBe(5)

  vi.spyOn(LocalProposals.prototype, 'admissionError').mockReturnValueOnce(busy('backlogged', 'logBacklog'))
  onTestFinished(() => void vi.restoreAllMocks())
  await producer.send({ topic: 't', body: 'x' })
  expect((await scrape(port))('raftmq_rejections_total', 'cause="logBacklog"')).toBe(1)
})

test('a name server serves metrics and health checks', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'raftmq-'))
  onTestFinished(() => rmSync(dir, { recursive: true }))
  const [port = 0] = await unusedPorts(1, systemRandom)
  const namesrv = await startNamesrv(localNamesrvOptions(dir, 0, '', port), silentLog)
  onTestFinished(() => namesrv.close())
  using admin = new Admin({ namesrv: `127.0.0.1:${namesrv.port}` })
  await admin.brokers()
  const value = await scrape(port)
  expect(value('raftmq_namesrv_connections', 'node_type="nameserver"')).toBe(1)
  expect(value('raftmq_namesrv_brokers')).toBe(0)
  for (const path of ['health', 'ready']) expect((await fetch(`http://127.0.0.1:${port}/${path}`)).status).toBe(200)
})
