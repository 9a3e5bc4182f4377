/**
 * A tenant at a fixed rate beside one that sends as fast as it can, with and without a quota on the latter. Each tenant
 * is a user with its own load generator process.
 */
import { Access, Admin, AdminConnection } from '../../src/client/index.ts'
import { systemClock } from '../../src/lib/clock.ts'
import { deferred } from '../../src/lib/deferred.ts'
import type { ProcessCluster } from '../../src/local-cluster/process-cluster.ts'
import { retryUntilSuccess } from '../../src/tools/load/retry-until.ts'
import { withGroup } from '../group.ts'
import { ownLoad, runLoad } from '../load/load-process.ts'
import { paced, saturating } from '../load/loads.ts'
import { type LoadResult, quickWorkload, type Workload } from '../load/workload.ts'
import { type Bench, Samples, type Scenario } from '../scenario.ts'

const PASSWORD = 'bench-secret'
const LIGHT_PER_SECOND = 1_000
const QUOTA_PER_SECOND = 10_000
/** The heavy tenant outlasts the light one by this time, which covers the start of a process. */
const OVERLAP_SECONDS = 3

const properties = [
  ['authenticationEnabled', 'true'],
  ['authorizationEnabled', 'true'],
  ['initAuthenticationUser', JSON.stringify({ username: 'root', password: PASSWORD })],
] as const

export const tenants: Scenario = {
  name: 'tenants',
  title: `a tenant at ${LIGHT_PER_SECOND} messages/s beside one that saturates the group, 128 B, sync flush`,
  async run(bench) {
    const samples = new Samples()
    for (let round = 1; round <= bench.rounds; round++) {
      await withGroup(
        bench,
        { properties: () => properties, environment: () => ({ RAFTMQ_CLUSTER_SECRET: PASSWORD.repeat(4) }) },
        (cluster) => measure(bench, cluster, samples),
      )
    }
    return { metrics: samples.metrics, notes: [] }
  },
}

async function measure(bench: Bench, cluster: ProcessCluster, samples: Samples): Promise<void> {
  const connection = new AdminConnection({ namesrv: cluster.namesrv, accessKey: 'root', secretKey: PASSWORD })
  const admin = new Admin(connection)
  const access = new Access(connection)
  const shortened = (workload: Workload): Workload => (bench.isQuick ? quickWorkload(workload) : workload)
  const light = shortened(paced('light', LIGHT_PER_SECOND, { seconds: 10 }))
  const heavy = shortened(saturating('heavy'))
  const run = async (workload: Workload, onBegin = (): void => {}): Promise<LoadResult> => {
    const env = { ...process.env, RAFTMQ_ACCESS_KEY: workload.name, RAFTMQ_SECRET_KEY: PASSWORD }
    const results = await runLoad({
      spawn: (command, args, options) => bench.children.start(command, args, { ...options, env }),
      program: ownLoad,
      address: cluster.namesrv,
      topic: workload.name,
      workloads: [workload],
      onBegin,
    })
    const result = results.get(workload.name)
    if (result === undefined) throw new Error(`the load generator reported no result for ${workload.name}`)
    return result
  }
  try {
    await retryUntilSuccess(systemClock, () => access.users())
    for (const { name } of [light, heavy]) {
      await access.createUser(name, { password: PASSWORD })
      await access.setAcl(name, [
        { resource: `Topic:${name}`, actions: ['Pub', 'Get'], sourceIps: [], decision: 'Allow' },
      ])
      await admin.createTopic({ topic: name })
    }
    const heavyAlone = await run(heavy)
    samples.add('heavy tenant alone', '/s', heavyAlone.messages / heavyAlone.seconds)
    const alone = await run(light)
    samples.add('light tenant alone: p99', 'ms', alone.p99)
    for (const variant of ['no quota', `a quota of ${QUOTA_PER_SECOND}/s`]) {
      if (variant !== 'no quota') {
        await admin.setQuota({ type: 'user', name: heavy.name, messagesPerSecond: QUOTA_PER_SECOND })
      }
      const isSaturated = deferred<void>()
      const [flood, beside] = await Promise.all([
        run({ ...heavy, seconds: light.warmSeconds + light.seconds + OVERLAP_SECONDS }, () => isSaturated.resolve()),
        isSaturated.promise.then(() => run(light)),
      ])
      samples.add(`${variant}: light tenant, failed sends`, '', beside.failed)
      samples.add(`${variant}: light tenant, p99`, 'ms', beside.p99)
      samples.add(`${variant}: light tenant, p99 relative to alone`, '×', beside.p99 / alone.p99)
      samples.add(`${variant}: heavy tenant`, '/s', flood.messages / flood.seconds)
      samples.add(`${variant}: heavy tenant, failed sends`, '', flood.failed)
      bench.log(`${variant}: p99 ${beside.p99} ms against ${alone.p99} ms alone, ${beside.failed} failed`)
    }
  } finally {
    connection.close()
  }
}
