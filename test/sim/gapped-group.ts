/** A simulated group whose queues skip ahead after each recovery. */
import { expect } from 'vitest'
import { call, senderTo } from '../../sim/cluster/row-kinds.ts'
import type { Cluster, ClusterDeps } from '../../sim/node/cluster.ts'
import { noDiskFaults } from '../../sim/node/disk.ts'
import { addressOf, BROKER, type Machine } from '../../sim/node/machine.ts'
import { present } from '../../src/lib/assert.ts'
import { propertyText } from '../../src/message/properties.ts'
import { decodeRecords } from '../../src/message/record.ts'
import { BENCH_TOPIC } from '../../src/message/topic-name.ts'
import { RequestCode, ResponseCode } from '../../src/remoting/codes.ts'
import { updateTopic } from '../../testkit/tier.ts'
import { type Header, idleGroup, sendHeader } from './scripted-requests.ts'

export const topic = 'tasks'
export const numbered = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, at) => `${prefix}${at}`)
export const OLD = numbered('old', 4)
export const NEW = numbered('new', 6)

export async function gappedGroup(deps: Partial<ClusterDeps> = {}, configure?: (cluster: Cluster) => void) {
  const group = await idleGroup(
    { nodes: 1, modes: { flush: 'async', replication: 'sync' }, losesCommits: true, ...deps },
    (cluster) => {
      cluster.hasBattery = () => false
      // A base grows with the time.
      cluster.scheduler.skippedMs += 20 * 365 * 86_400_000
      configure?.(cluster)
    },
  )
  const { cluster, host, operator, run, wait } = group
  const leader = (): Machine => present(cluster.leaderOf(BROKER), 'a leader')
  const request = (code: number, fields: Header, to = leader(), body?: Buffer) => {
    const header = { consumerGroup: 'G', topic, queueId: 0, ...fields }
    return run(host.retryForever(() => host.invoke(addressOf(to), { code, header, ...(body && { body }) })))
  }
  const trySend = (body: string, properties: Record<string, string> = {}, to = leader()) => {
    const header = { ...sendHeader(topic), properties: propertyText(Object.entries({ KEYS: body, ...properties })) }
    return request(RequestCode.SEND_MESSAGE, header, to, Buffer.from(body))
  }
  return {
    ...group,
    leader,
    request,
    trySend,
    define: (attributes: Record<string, string> = {}) =>
      run(updateTopic(host.invoke, addressOf(leader()), { topic, queues: 1 }, attributes)),
    ask: (operation: string, input: object, to = leader()) =>
      run(call(senderTo(host.invoke, addressOf(to)), operation, input)),
    /** Resolves with the queue offset of the first message. */
    async put(this: void, bodies: readonly string[], properties?: Record<string, string>, to?: Machine) {
      const queueOffsets: number[] = []
      for (const body of bodies) {
        const { remark, fields } = await trySend(body, properties, to)
        expect(remark ?? '').toBe('')
        queueOffsets.push(Number(fields.get('queueOffset')))
      }
      return queueOffsets[0] ?? 0
    },
    /** The messages from a position on, as queue offset and body. */
    async read(this: void, queueOffset = 0, fields: Header = {}, to?: Machine) {
      const messages: [queueOffset: number, body: string][] = []
      const all = {
        maxMsgNums: 32,
        sysFlag: 4,
        commitOffset: 0,
        suspendTimeoutMillis: 0,
        subscription: '*',
        subVersion: 0,
      }
      for (let at = queueOffset; ;) {
        const response = await request(RequestCode.PULL_MESSAGE, { ...all, queueOffset: at, ...fields }, to)
        if (response.code === ResponseCode.PULL_NOT_FOUND) return messages
        for (const one of decodeRecords(response.body)) messages.push([one.queueOffset, String(one.body)])
        at = Number(present(response.fields.get('nextBeginOffset'), `a position: ${response.remark}`))
      }
    },
    /** Cuts the power, which loses what `lost` writes. */
    async recover(this: void, lost?: () => Promise<unknown>): Promise<void> {
      const machines = cluster.machinesOf(BROKER)
      await wait(2_000)
      for (const { disk } of machines) disk.faults = { ...disk.faults, slowSyncRate: 1, slowSyncMs: 600_000 }
      await lost?.()
      for (const machine of machines) cluster.powerLoss(machine, true)
      await wait(5_000)
      for (const machine of machines) {
        machine.disk.faults = noDiskFaults()
        cluster.boot(machine)
      }
      await wait(5_000)
      // The first request of each client finds its connection broken.
      await run(host.retryForever(() => host.admin.runtimeInfo(addressOf(leader()))))
      await request(RequestCode.GET_MAX_OFFSET, {})
    },
    /** Lets the segments with everything that was sent be deleted. Resolves with the start of the log. */
    async turnOver(this: void): Promise<number> {
      await run(updateTopic(host.invoke, addressOf(leader()), { topic: BENCH_TOPIC, queues: 1 }, {}))
      for (let sent = 0; sent < 8; sent++) await group.send(BENCH_TOPIC, 'x'.repeat(20_000))
      await wait(5_000)
      operator.deleteExpired()
      await wait(12_000)
      return Number((await run(host.admin.runtimeInfo(addressOf(leader())))).get('commitLogMinOffset'))
    },
  }
}

/** What `read` returns for consecutive messages. */
export const from = (first: number, bodies: readonly string[]) => bodies.map((body, at) => [first + at, body])
