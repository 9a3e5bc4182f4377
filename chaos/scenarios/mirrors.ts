/** A scenario in which a topic moves to a second cluster through a mirror. */
import { join } from 'node:path'
import { MirrorAdmin } from '../../src/client/admin/migration/mirrors.ts'
import {
  Admin,
  AdminConnection,
  type MessageQueue,
  Producer,
  PullConsumer,
  PushConsumer,
} from '../../src/client/index.ts'
import { silentLog } from '../../src/lib/log.ts'
import { ProcessCluster } from '../../src/local-cluster/process-cluster.ts'
import { distDir } from '../../testkit/paths.ts'
import { ROUTE_REFRESH_MS } from '../consumers/clients.ts'
import { repeat, until } from '../consumer-round.ts'
import { FAILOVER_MS, type FaultContext, type Scenario } from '../scenario.ts'

const SENDERS = 4
const SEND_PAUSE_MS = 20
/** Every tenth message is scheduled, so that some are pending during the promotion. */
const DELAY_MS = 3_000
const STRIKE_WITHIN_MS = 200

const accessTo = ({ namesrv }: ProcessCluster) => ({ namesrv, routeRefreshMs: ROUTE_REFRESH_MS, log: silentLog })

/** Sets the offset of a group, as a consumer that seeks and commits. */
const commit = (site: ProcessCluster, group: string, queue: MessageQueue, queueOffset: number): Promise<void> =>
  repeat(`${group} commits the offset ${queueOffset}`, async () => {
    const consumer = new PullConsumer({ ...accessTo(site), group }).assign([queue])
    try {
      await consumer.start()
      await consumer.seek(queue, queueOffset)
      await consumer.commit()
    } finally {
      await consumer.close()
    }
  })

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
  const { queue } = await producer.send({ topic, body: 'early 0' })
  for (const at of [1, 2]) await producer.send({ topic, body: `early ${at}`, queue })
  // Both groups rewind on the copy. One of them then advances in the source, just before the promotion.
  const rewound = `${topic}-rewound`
  const advanced = `${topic}-advanced`
  for (const group of [rewound, advanced]) await commit(cluster, group, queue, 2)
  const standbyAdmin = own(new Admin(accessTo(standby)))
  const expectOffset = (group: string, queueOffset: number): Promise<void> =>
    until(`${group} has the offset ${queueOffset} in the standby`, async () => {
      const stats = await standbyAdmin.groupStats(group)
      return stats.find((one) => one.queue.queueId === queue.queueId)?.consumerOffset === queueOffset
    })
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
  for (const group of [rewound, advanced]) {
    await expectOffset(group, 2)
    await commit(standby, group, queue, 1)
  }
  await strike()
  await Promise.all([cluster.waitUntilServing(), standby.waitUntilServing()])
  await commit(cluster, advanced, queue, 3)
  note('the mirror is promoted')
  const promoted = until('the mirror is promoted', async () => {
    if ((await phase()) === 'copying') await mirrors.promote(topic, false)
    return (await phase()) === 'promoted'
  })
  await Promise.all([promoted, strike()])
  sending.abort()
  await Promise.all(senders)
  await expectOffset(rewound, 1)
  await expectOffset(advanced, 3)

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
      'A topic is mirrored to a second cluster and promoted there while leaders of both are killed. Every message that the source acknowledged, scheduled ones included, is stored once in the standby, and consumer groups keep the offset that they last committed on either side.',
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
    // Two groups elect leaders and restart nodes at once.
    maxGapMs: 2 * FAILOVER_MS,
  },
]
