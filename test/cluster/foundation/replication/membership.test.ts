import { describe, expect, test } from 'vitest'
import { Admin, Producer, PushConsumer } from '../../../../src/client/index.ts'
import type { Cluster, StartClusterOptions } from '../../../../src/index.ts'
import { opened } from '../../../support/open.ts'
import { until } from '../../../support/until.ts'
import { converged, leaderOf } from '../../support/cluster-state.ts'
import { startCluster } from '../../../support/cluster.ts'
import { TOLERATE_STALLS, PATIENT_SENDS } from '../../../support/tolerate-stalls.ts'

let admin: Admin | undefined

async function start(options: StartClusterOptions = {}): Promise<Cluster> {
  const cluster = opened(await startCluster(options))
  admin = opened(new Admin({ namesrv: cluster.namesrv }))
  return cluster
}

/** Sends continuously from four loops until stopped. `stop` rejects with the first send error. */
class Traffic {
  readonly sent: string[] = []
  readonly #producer: Producer
  readonly #workers: Promise<void>[]
  readonly #stop = new AbortController()

  private constructor(producer: Producer) {
    this.#producer = producer
    this.#workers = [0, 1, 2, 3].map((worker) => this.#sendLoop(worker))
  }

  static async start(namesrv: string): Promise<Traffic> {
    const producer = new Producer({ namesrv, group: 'test-producers', ...PATIENT_SENDS })
    await producer.start()
    return new Traffic(producer)
  }

  async stop(): Promise<readonly string[]> {
    this.#stop.abort()
    await Promise.all(this.#workers)
    await this.#producer.close()
    return this.sent
  }

  async #sendLoop(worker: number): Promise<void> {
    for (let at = 0; !this.#stop.signal.aborted; at++) {
      const body = `${worker}/${at}`
      await this.#producer.send({ topic: 'traffic', body: Buffer.from(body) })
      this.sent.push(body)
    }
  }
}

/** Consumes from the start until all of `wanted` has arrived. Returns the number of missing bodies. */
async function missing(namesrv: string, wanted: readonly string[]): Promise<number> {
  const left = new Set(wanted)
  const consumer = new PushConsumer({ namesrv, group: 'readers', from: 'first' }).subscribe('traffic')
  await consumer.start()
  for await (const message of consumer) {
    left.delete(message.body.toString())
    if (left.size === 0) break
  }
  await consumer.close()
  return left.size
}

async function rolesOf(broker = 'broker-a'): Promise<Readonly<Record<string, string>>> {
  const members = (await admin?.members(broker))?.members ?? []
  return Object.fromEntries(members.map(({ id, role }) => [id, role]))
}

describe('membership changes under traffic, without failed requests', () => {
  test('grows from three nodes to five and shrinks back, removing the leader', async () => {
    const cluster = await start()
    const traffic = await Traffic.start(cluster.namesrv)
    await cluster.addNode()
    await cluster.addNode()
    expect(await rolesOf()).toEqual({ n0: 'voter', n1: 'voter', n2: 'voter', n3: 'voter', n4: 'voter' })
    const leader = leaderOf(cluster)
    await cluster.removeNode(leader)
    await cluster.removeNode(cluster.nodes.find(({ id }) => id !== cluster.leader()?.id) ?? leader)
    await cluster.ready()
    const sent = await traffic.stop()
    expect(Object.values(await rolesOf())).toEqual(['voter', 'voter', 'voter'])
    expect(cluster.nodes).toHaveLength(3)
    expect(await missing(cluster.namesrv, sent)).toBe(0)
    await until('the replicas converge', () => converged(cluster))
  })

  test('replaces a dead node and never reuses its id', async () => {
    const cluster = await start()
    const traffic = await Traffic.start(cluster.namesrv)
    const dead = cluster.nodes.find(({ id }) => id !== cluster.leader()?.id) ?? leaderOf(cluster)
    cluster.kill(dead)
    await cluster.addNode()
    await cluster.removeNode(dead)
    const sent = await traffic.stop()
    expect(await rolesOf()).not.toHaveProperty(dead.id)
    await expect(
      admin?.changeMembers('broker-a', { change: 'add', id: dead.id, peerAddress: '127.0.0.1:9' }),
    ).rejects.toMatchObject({ code: 'RAFT_ID_USED' })
    expect(await missing(cluster.namesrv, sent)).toBe(0)
    await until('the replicas converge', () => converged(cluster))
  })

  test('keeps serving after all original members are replaced, also after a restart', async () => {
    const cluster = await start()
    const traffic = await Traffic.start(cluster.namesrv)
    for (const old of cluster.nodes) {
      await cluster.addNode()
      await cluster.removeNode(old)
    }
    expect(await rolesOf()).toEqual({ n3: 'voter', n4: 'voter', n5: 'voter' })
    const sent = await traffic.stop()
    const nodes = cluster.nodes
    for (const node of nodes) cluster.kill(node)
    await Promise.all(nodes.map((node) => cluster.restart(node)))
    await cluster.ready()
    expect(await missing(cluster.namesrv, sent)).toBe(0)
  })
})

describe('rolling restart', () => {
  test('fails no request and loses no message', async () => {
    const cluster = await start()
    const traffic = await Traffic.start(cluster.namesrv)
    const consumer = new PushConsumer({ namesrv: cluster.namesrv, group: 'meanwhile', from: 'first' }).subscribe(
      'traffic',
    )
    const seen = new Set<string>()
    const consuming = consumer.run((message) => {
      seen.add(message.body.toString())
      return Promise.resolve()
    })
    for (const node of cluster.nodes) {
      await cluster.stop(node)
      await cluster.restart(node)
      await cluster.ready()
    }
    await until('100 messages are sent', () => traffic.sent.length > 100)
    const sent = await traffic.stop()
    await until('all messages are delivered', () => sent.every((body) => seen.has(body)))
    await consumer.close()
    await consuming
    await until('the replicas converge', () => converged(cluster))
  })
})

describe('rejected membership changes', () => {
  test('fail with a specific error code', async () => {
    const cluster = await start()
    const change = admin?.changeMembers.bind(admin)
    if (change === undefined) throw new Error('no admin')
    const peerAddress = '127.0.0.1:9'
    await change('broker-a', { change: 'add', id: 'n3', peerAddress })
    // No node runs at that address, so the learner cannot catch up.
    await expect(change('broker-a', { change: 'promote', id: 'n3' }, 0)).rejects.toMatchObject({
      code: 'RAFT_NOT_CAUGHT_UP',
    })
    await expect(change('broker-a', { change: 'promote', id: 'n9' })).rejects.toMatchObject({
      code: 'RAFT_UNKNOWN_MEMBER',
    })
    await expect(change('broker-a', { change: 'add', id: 'n4', peerAddress })).rejects.toMatchObject({
      code: 'CLIENT_REJECTED',
      message: expect.stringContaining('is the address of another member') as unknown,
    })
    const [dead, alive] = cluster.nodes.filter(({ id }) => id !== cluster.leader()?.id)
    if (dead === undefined || alive === undefined) throw new Error('expected three nodes')
    cluster.kill(dead)
    await until('the leader has lost contact with the dead node', async () => {
      const members = (await admin?.members('broker-a'))?.members ?? []
      return (
        (members.find(({ id }) => id === dead.id)?.lastContactMs ?? 0) >
        2 * Number(TOLERATE_STALLS.raftElectionTimeoutMaxMs)
      )
    })
    await expect(change('broker-a', { change: 'remove', id: alive.id })).rejects.toMatchObject({
      code: 'RAFT_WOULD_LOSE_QUORUM',
    })
    // Removal is idempotent.
    await change('broker-a', { change: 'remove', id: dead.id })
    await change('broker-a', { change: 'remove', id: dead.id })
    await change('broker-a', { change: 'remove', id: 'n3' })
    expect((await admin?.members('broker-a'))?.removed).toEqual([dead.id, 'n3'])
  })
})
