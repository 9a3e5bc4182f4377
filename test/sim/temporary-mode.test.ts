/** A group in a temporary durability mode, in simulated time. */
import { describe, expect, test } from 'vitest'
import { addressOf, BROKER } from '../../sim/node/machine.ts'
import { runWithTimeout } from '../../sim/node/recovery-phase.ts'
import { readNodes } from '../../src/client/admin/base/node-statuses.ts'
import { present } from '../../src/lib/assert.ts'
import { errorMessage } from '../../src/lib/errors.ts'
import { ResponseCode } from '../../src/remoting/codes.ts'
import { describeNodes } from '../../src/cli/commands/cluster/status.ts'
import { idleGroup } from './scripted-requests.ts'

const TIMEOUT_MS = 5_000
const TEMPORARY = 'async async until flush sync, replication sync'
const OWN = 'sync sync'

async function setUp() {
  const group = await idleGroup({ nodes: 3 })
  const { cluster, host, wait } = group
  const run = <T>(work: Promise<T>): Promise<T> => runWithTimeout(cluster, 30_000, 'a response arrives', work)
  /** Resolves with the result, or with the message of the error. */
  const call = (name: string, request: object) => run(host.admin.call(BROKER, name, request).catch(errorMessage))
  const mode = { id: 'a', flush: 'async', replication: 'async', timeoutMs: TIMEOUT_MS, topic: 'Own', isForced: false }
  return {
    ...group,
    run,
    call,
    leader: () => present(cluster.leader, 'a leader'),
    begin: (changes: object = {}) => call('beginTemporaryMode', { ...mode, ...changes }),
    /** The distinct modes of the running nodes. */
    modes: async (): Promise<string> => {
      await wait(300)
      const running = cluster.machines.filter((machine) => machine.process !== undefined)
      const asked = running.map((machine) => host.retryForever(() => host.admin.runtimeInfo(addressOf(machine))))
      const runtimes = await run(Promise.all(asked))
      const texts = runtimes.map((runtime) => {
        const [flush, replication, next] = ['flush', 'replication', 'returnsTo'].map((key) =>
          runtime.get(`raftmq.mode.${key}`),
        )
        return `${flush} ${replication}${next === undefined ? '' : ` until ${next}`}`
      })
      return [...new Set(texts)].join('; ')
    },
  }
}

describe('a temporary mode', () => {
  test('lasts while it is renewed, and ends without renewals, whatever the wall clocks do', async () => {
    const { cluster, host, run, begin, call, modes, wait } = await setUp()
    await begin()
    for (const byMs of [3_600_000, -7_200_000, -3_600_000]) {
      for (const machine of cluster.machines) machine.process?.clock.jump(byMs)
      await wait(TIMEOUT_MS - 1_000)
      expect(await call('renewTemporaryMode', { id: 'a' })).toEqual({ isByElection: false })
    }
    expect(await modes()).toBe(TEMPORARY)
    expect(describeNodes(await run(readNodes(host.admin)))).toContain(
      'flush async, replication async (temporary; returns to flush sync, replication sync)',
    )
    await wait(TIMEOUT_MS)
    expect(await modes()).toBe(OWN)
    expect(await call('endTemporaryMode', { id: 'a' })).toMatchObject({
      endedBecause: expect.stringMatching('renewed'),
    })
  })

  test('is ended by its own client only, and excludes another', async () => {
    const { begin, call, modes } = await setUp()
    await begin()
    expect(await begin({ id: 'b', flush: 'sync' })).toContain('another comparison')
    await call('endTemporaryMode', { id: 'b' })
    expect(await modes()).toBe(TEMPORARY)
    for (let times = 0; times < 2; times++) {
      expect(await call('endTemporaryMode', { id: 'a' })).toEqual({ isByElection: false })
    }
    expect(await modes()).toBe(OWN)
  })

  test.each(['a kill of the leader', 'a power loss of all nodes'])('ends with the election after %s', async (fault) => {
    const { cluster, leader, begin, call, modes, wait } = await setUp()
    await begin({ timeoutMs: 60_000 })
    // Long enough for a checkpoint of the tables.
    await wait(40_000)
    expect(await modes()).toBe(TEMPORARY)
    const victims = fault.includes('all') ? cluster.machines : [leader()]
    for (const machine of victims) cluster.powerLoss(machine)
    for (const machine of victims) cluster.boot(machine)
    await wait(5_000)
    expect(await modes()).toBe(OWN)
    expect(await call('renewTemporaryMode', { id: 'a' })).toMatchObject({ isByElection: true })
  })

  test("keeps an operator's change, and restores the rest", async () => {
    const { host, run, begin, modes } = await setUp()
    await begin()
    await run(host.admin.updateConfig(BROKER, { flushDiskType: 'ASYNC_FLUSH' }))
    expect(await modes()).toBe('async sync')
  })

  test('is refused for a minute after another producer has sent, unless it is forced', async () => {
    const { begin, call, send, modes, wait } = await setUp()
    await send('Own', 'ours')
    await send('Own2', 'theirs')
    expect(await begin()).toContain('other producers: in the last minute, it stored messages in Own2;')
    await begin({ isForced: true })
    expect((await send('Own2', 'theirs')).code).toBe(ResponseCode.SUCCESS)
    expect(await modes()).toBe(TEMPORARY)
    await call('endTemporaryMode', { id: 'a' })
    await wait(80_000)
    await begin({ id: 'b' })
    expect(await modes()).toBe(TEMPORARY)
  })

  test('acknowledges nothing to a producer that appears, and ends', async () => {
    const { begin, call, send, modes } = await setUp()
    await begin()
    expect((await send('Own', 'ours')).code).toBe(ResponseCode.SUCCESS)
    expect(await modes()).toBe(TEMPORARY)
    expect((await send('Own2', 'theirs')).code).toBe(ResponseCode.SYSTEM_BUSY)
    expect(await modes()).toBe(OWN)
    expect((await send('Own2', 'theirs')).code).toBe(ResponseCode.SUCCESS)
    expect(await call('renewTemporaryMode', { id: 'a' })).toEqual({
      endedBecause: 'another producer has sent to the topic Own2',
      isByElection: false,
    })
  })
})
