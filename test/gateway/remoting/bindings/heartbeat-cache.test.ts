/** Clients repeat the same heartbeat every 30 s. Followers deduplicate them but must still report changes. */
import { expect, test } from 'vitest'
import { createHarness } from './harness.ts'
import { heartbeatBody } from './request-headers.ts'

const HEARTBEAT_MS = 30_000

test('a follower reports an unchanged heartbeat only often enough to prevent its expiry on the leader', async () => {
  const follower = createHarness()
  follower.leadership.isReady = false
  const reportedAtMs: number[] = []
  for (let atMs = 0; atMs <= 10 * HEARTBEAT_MS; atMs += HEARTBEAT_MS) {
    const before = follower.relay.reports.length
    await follower.sendRequest(34, {}, heartbeatBody('c1', 'CG'))
    if (follower.relay.reports.length > before) reportedAtMs.push(atMs)
    follower.clock.advance(HEARTBEAT_MS)
  }
  expect(reportedAtMs).toEqual([0, 60_000, 120_000, 180_000, 240_000, 300_000])
  expect(follower.clients.clientIds('CG')).toEqual(['c1'])
})

test('a follower immediately reports a changed heartbeat or a rejoining client', async () => {
  const follower = createHarness()
  follower.leadership.isReady = false
  const reportCount = async (body: string): Promise<number> => {
    const before = follower.relay.reports.length
    await follower.sendRequest(34, {}, body)
    return follower.relay.reports.length - before
  }
  expect(await reportCount(heartbeatBody('c1', 'CG'))).toBe(1)
  expect(await reportCount(heartbeatBody('c1', 'OTHER'))).toBe(1)
  expect(await reportCount(heartbeatBody('c1', 'CG'))).toBe(1)
  expect(await reportCount(heartbeatBody('c1', 'CG'))).toBe(0)
  await follower.sendRequest(35, { clientID: 'c1', consumerGroup: 'CG' })
  expect(await reportCount(heartbeatBody('c1', 'CG'))).toBe(1)
  expect(follower.clients.clientIds('CG')).toEqual(['c1'])
})
