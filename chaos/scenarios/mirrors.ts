/** A scenario in which a topic moves to a second cluster through a mirror. */
import { join } from 'node:path'
import { MirrorAdmin } from '../../src/client/admin/migration/mirrors.ts'
import { Admin, AdminConnection, Producer, PushConsumer } from '../../src/client/index.ts'
import { silentLog } from '../../src/lib/log.ts'
import { ProcessCluster } from '../../src/local-cluster/process-cluster.ts'
import { distDir } from '../../testkit/paths.ts'
import { ROUTE_REFRESH_MS } from '../consumers/clients.ts'
import { until } from '../consumers/round.ts'
import type { FaultContext, Scenario } from '../scenario.ts'

const SENDERS = 4
const SEND_PAUSE_MS = 20
/** Every tenth message is scheduled, so that some are pending during the promotion. */
const DELAY_MS = 3_000
const STRIKE_WITHIN_MS = 200

const accessTo = ({ namesrv }: ProcessCluster) => ({ namesrv, routeRefreshMs: ROUTE_REFRESH_MS, log: silentLog })

async function moveTopic(
  context: FaultContext,
  standby: ProcessCluster,
  closing: { close(): unknown }[],
): Promise<void> {
  const { cluster, round, random, note, sleep } = context
  const own = <Closeable extends { close(): unknown }>(one: Closeable): Closeable => (closing.unshift(one), one)
  const topic = `mirrored_${round}`
  const admin = own(new Admin(accessTo(cluster)))
  const mirrors = new MirrorAdmin(own(new AdminConnection(accessTo(standby))))
  const phase = async () => (await mirrors.list()).mirrors[0]?.phase
  async function strike(): Promise<void> {
    await Promise.all([cluster.waitUntilServing(), standby.waitUntilServing()])
    const spared = random.integer(0, 2)
    const leaders = [cluster, standby].flatMap(({ leader }, at) => (at === spared ? [] : (leader ?? [])))
    await sleep(random.integer(0, STRIKE_WITHIN_MS))
    note(`kill -9 the leader of ${['the standby', 'the source', 'both clusters'][spared]}`)
    await Promise.all(leaders.map((node) => node.kill()))
    for (const node of leaders) node.start()
  }

  await until(`${topic} exists`, () => admin.createTopic({ topic, queues: SENDERS }).then(() => true))
  const producer = own(new Producer(accessTo(cluster)))
  await producer.start()
  const acknowledged = new Set<string>()
  const sending = new AbortController()
  own({ close: () => sending.abort() })
  const senders = Array.from({ length: SENDERS }, async (_, sender) => {
    for (let at = 0; !sending.signal.aborted; at++, await sleep(SEND_PAUSE_MS)) {
      const body = `${sender} ${at}`
      const timing = at % 10 === 0 ? { delayMs: DELAY_MS } : {}
      await producer.send({ topic, body, shardingKey: `${sender}`, ...timing }).then(
        () => acknowledged.add(body),
        () => undefined,
      )
    }
  })
  await until('the mirror exists', () =>
    mirrors.create({ name: topic, source: { namesrvs: [cluster.namesrv] }, topics: [topic] }).then(() => true),
  )
  await strike()
  await Promise.all([cluster.waitUntilServing(), standby.waitUntilServing()])
  note('the mirror is promoted')
  const promoted = until('the mirror is promoted', async () => {
    if ((await phase()) === 'copying') await mirrors.promote(topic, false)
    return (await phase()) === 'promoted'
  })
  await Promise.all([promoted, strike()])
  sending.abort()
  await Promise.all(senders)

  /** By body, the queue offsets at which it was received. */
  const received = new Map<string, Set<number>>()
  const consumer = own(new PushConsumer({ ...accessTo(standby), group: `${topic}-reader`, from: 'first' }))
  await consumer.subscribe(topic).run(({ body, queueOffset }) => {
    received.set(body.toString(), (received.get(body.toString()) ?? new Set<number>()).add(queueOffset))
  })
  await until('every acknowledged message is received from the standby', () =>
    [...acknowledged].every((body) => received.has(body)),
  )
  const duplicates = [...received].flatMap(([body, queueOffsets]) => (queueOffsets.size > 1 ? body : []))
  if (duplicates.length > 0) throw new Error(`the standby has stored twice: ${duplicates.join(', ')}`)
  note(`${topic}: ${acknowledged.size} acknowledged and received`)
}

export const mirrorScenarios: readonly Scenario[] = [
  {
    name: 'mirror-promoted-while-leaders-die',
    family: 'groups',
    number: '5',
    hypothesis:
      'A topic is mirrored to a second cluster and promoted there while leaders of both are killed. Every message that the source acknowledged, scheduled ones included, is stored once in the standby.',
    mode: { flush: 'sync', replication: 'sync' },
    skipsFeatures: true,
    async fault(context) {
      const dir = join(context.dir, `standby-${context.round}`)
      const standby = await ProcessCluster.start({ nodes: 3, dir, disk: 'plain', distDir, ...context.mode })
      const closing: { close(): unknown }[] = []
      try {
        await moveTopic(context, standby, closing)
      } finally {
        for (const one of closing) await one.close()
        await standby.kill()
      }
      return () => Promise.resolve()
    },
    holdMs: 0,
    recoverWithinMs: 30_000,
  },
]
