/** Drives the chaos endpoints of a real `raftmq up`. */
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { ChaosState } from '../../../src/http-api/api/chaos.ts'
import { buildPackage } from '../../support/package-processes.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { raftmqUp } from '../../support/cluster.ts'

beforeAll(buildPackage)

const WAIT = { timeout: 120_000, interval: 100 }

async function panel() {
  const cluster = await raftmqUp({ dir: temporaryDirectory() })
  onTestFinished(() => cluster.stop())
  const call = async (method: string, path: string, body?: object): Promise<number> => {
    const headers = { 'content-type': 'application/json' }
    const request = body === undefined ? { method } : { method, headers, body: JSON.stringify(body) }
    const response = await fetch(new URL(`/api/v1${path}`, cluster.console), request)
    await response.arrayBuffer()
    return response.status
  }
  const until = (isDone: (state: ChaosState) => boolean): Promise<ChaosState> =>
    vi.waitFor(async () => {
      const state = ChaosState.parse(await (await fetch(new URL('/api/v1/chaos', cluster.console))).json())
      if (!isDone(state)) throw new Error(`unexpected state ${JSON.stringify({ ...state, series: [] })}`)
      return state
    }, WAIT)
  const succeed = (method: string, path: string, body?: object): Promise<void> =>
    vi.waitFor(async () => expect(await call(method, path, body)).toBe(200), WAIT)
  const moreVerified = async (): Promise<void> => {
    const { counts } = await until(() => true)
    await until((state) => state.counts.verified > counts.verified + 100)
  }
  /**
   * Injects a fault into the leader, and heals it when another node serves the load. A power loss is healed at once.
   */
  const failOver = async (fault: string): Promise<void> => {
    await succeed('POST', '/chaos/faults', { fault, durationMs: 60_000 })
    if (fault === 'power-off') await succeed('DELETE', '/chaos/faults')
    await until(({ events }) => typeof events.at(-1)?.newLeader === 'string')
    await moreVerified()
    await succeed('DELETE', '/chaos/faults')
  }
  const finish = async (): Promise<ChaosState> => {
    await succeed('DELETE', '/chaos/load')
    return until(({ phase }) => phase === 'done')
  }
  return { cluster, call, until, succeed, moreVerified, failOver, finish }
}

test('the default mode survives every fault, and async replication loses messages in a partition', async () => {
  const { cluster, call, until, succeed, moreVerified, failOver, finish } = await panel()
  const faults = ['kill', 'power-off', 'isolate', ...(process.platform === 'win32' ? [] : ['pause'])]
  await succeed('POST', '/chaos/load', { messagesPerSecond: 300 })
  expect(await call('POST', '/chaos/load', {})).toBe(409)
  expect(await call('POST', '/chaos/faults', { fault: 'kill', node: 'n9' })).toBe(409)
  await moreVerified()
  for (const fault of faults) await failOver(fault)
  const safe = await finish()
  expect(safe).toMatchObject({ error: null, counts: { lost: 0, verified: safe.counts.acknowledged } })
  expect(safe.verdict?.safety).toEqual({ status: 'passed', problems: [] })
  // Whether enough sends are acknowledged between the faults depends on the machine.
  expect(safe.verdict?.recovery.problems.filter((text) => !text.startsWith('sends acknowledged'))).toEqual([])
  expect(safe.counts.sent).toBe(safe.counts.acknowledged + safe.counts.failed)
  expect(safe.events.map(({ fault }) => fault)).toEqual(faults)
  expect(safe.events.slice(0, 2)).toMatchObject([{ isSimulated: false }, { isSimulated: true, node: 'n0, n1, n2' }])
  for (const { node, newLeader, gapMs, electionMs, healedAtMs } of safe.events) {
    expect(newLeader).not.toBe(node)
    expect(Math.min(gapMs ?? 0, electionMs ?? 0, healedAtMs ?? 0)).toBeGreaterThan(0)
  }

  await succeed('PUT', '/brokers/broker-a/mode', { flush: 'sync', replication: 'async' })
  // A leader that has only just been elected does not acknowledge early, so one attempt may lose nothing.
  let risky = safe
  for (let attempt = 0; attempt < 3 && risky.counts.lost === 0; attempt++) {
    await succeed('POST', '/chaos/load', { messagesPerSecond: 300 })
    await moreVerified()
    await failOver('isolate')
    risky = await finish()
  }
  expect(risky.verdict?.safety).toEqual({ status: 'failed', problems: [expect.stringMatching(/^lost: /)] })
  expect(risky.counts.lost).toBeGreaterThan(0)
  expect(risky.counts.verified + risky.counts.lost).toBe(risky.counts.acknowledged)
  expect(risky.events).toMatchObject([{ fault: 'isolate', mode: { replication: 'async' } }])

  // Without a majority, sends fail although nothing is lost.
  await succeed('PUT', '/brokers/broker-a/mode', { flush: 'sync', replication: 'sync' })
  await succeed('POST', '/chaos/load', { messagesPerSecond: 100 })
  await moreVerified()
  for (const node of ['n0', 'n1']) {
    await succeed('POST', '/chaos/faults', { fault: 'isolate', node, durationMs: 60_000 })
  }
  await until(({ counts }) => counts.failed > counts.sent / 2)
  expect((await finish()).verdict).toMatchObject({ safety: { status: 'passed' }, recovery: { status: 'failed' } })

  // A load that is stopped during an outage continues until the healed group has recovered.
  await succeed('POST', '/chaos/load', { messagesPerSecond: 100 })
  await moreVerified()
  await succeed('POST', '/chaos/faults', { fault: 'power-off', durationMs: 60_000 })
  await until(({ counts }) => counts.failed > 0)
  const early = await finish()
  expect(early.verdict?.recovery.problems.filter((text) => !text.startsWith('sends acknowledged'))).toEqual([])
  expect(early.events.at(-1)?.newLeader).toEqual(expect.any(String))

  // Stopping ends the faults and the load, so the nodes need not be killed.
  await succeed('POST', '/chaos/load', {})
  await succeed('POST', '/chaos/faults', { fault: faults.at(-1), durationMs: 60_000 })
  await cluster.stop()
  expect(cluster.stderr()).not.toContain('killing the nodes')
})
