import { describe, expect, test } from 'vitest'
import { setup, drop, used, setupWithTimers } from './retention-fixture.ts'

describe('retention', () => {
  test('retries a deletion that fails with ENOSPC instead of stopping the node', async () => {
    const { state, table, fatals, service, advance } = setup()
    table.offset = 200
    state.failure = Object.assign(new Error('no space left on device'), { code: 'ENOSPC' })
    service.apply()
    await advance()
    expect([fatals, state.log]).toEqual([[], 0])
    state.failure = undefined
    await advance()
    expect([state.store, state.log]).toEqual([200, 200])
    state.failure = new Error('disk failure')
    table.offset = 300
    service.apply()
    await advance()
    expect(fatals).toEqual([state.failure, state.failure])
  })

  test('retries a deletion that fails because the log is corrupt, since a peer may repair it', async () => {
    const { state, table, fatals, advance } = setup()
    table.offset = 200
    state.failure = Object.assign(new Error('damaged'), { code: 'STORE_CORRUPT' })
    await advance()
    state.failure = undefined
    await advance()
    expect([fatals, state.log]).toEqual([[], 200])
  })

  test('deletes only expired segments from a nearly full disk while a follower needs the log', async () => {
    const { disks, proposed, advance } = setup({ expired: 2, followerMatch: 5 })
    disks.log = used(90)
    await advance()
    expect(proposed.map(({ args }) => args)).toEqual([[200]])
  })

  test.each(['applied', 'flushed'] as const)('does not delete data that is not yet %s locally', async (which) => {
    const { state, disks, proposed, advance } = setup({ expired: 3 })
    disks.log = used(80)
    state[which] = 250
    await advance()
    expect(proposed.map(({ args }) => args)).toEqual([[200]])
  })

  test('warns when it deletes unexpired messages to free space', async () => {
    const fixture = setup({ expired: 1 })
    const { log, disks, advance } = fixture
    disks.log = used(80)
    await advance()
    expect([fixture.proposed.length, log.texts]).toEqual([1, []])
    drop(fixture)
    disks.log = used(90)
    await advance()
    expect([fixture.proposed.length, log.texts]).toEqual([1, [expect.stringContaining('deleting unexpired messages')]])
  })

  test('expires segments by their local age even if their timestamps are a year ahead', async () => {
    const { clock, segments, disks, proposed, advance } = setup()
    disks.log = used(80)
    const ahead = segments.map((segment) => ({
      ...segment,
      lastTimestampMs: segment.lastTimestampMs + 365 * 86_400_000,
    }))
    segments.splice(0, segments.length, ...ahead)
    await advance()
    expect(proposed).toEqual([])
    clock.stall(73 * 3_600_000)
    await advance(0)
    expect(proposed.map(({ args }) => args)).toEqual([[300]])
  })

  test('counts reusable space in queue files as free, since those files never shrink', async () => {
    const { state, disks, proposed, advance } = setup()
    disks.data = used(90)
    await advance()
    expect(proposed).toHaveLength(1)
    state.reusableBytes = 20
    await advance()
    expect(proposed).toHaveLength(1)
    disks.log = disks.data
    await advance()
    expect(proposed).toHaveLength(2)
  })

  test('waits exactly ten minutes for a stalled follower', async () => {
    const { state, disks, proposed, advance } = setup({ followerMatch: 15 })
    const passes = async (count: number): Promise<unknown> => {
      proposed.length = 0
      for (let i = 0; i < count; i++) await advance()
      return proposed.at(-1)?.args
    }
    disks.log = used(87)
    expect(await passes(60)).toEqual([100])
    expect(await passes(1)).toEqual([300])
    state.followerMatch = 25
    expect(await passes(1)).toEqual([200])
  })

  test.each([
    ['is unreachable', 0],
    ['responds', 15],
  ])('continues the wait for a stalled follower that %s across elections', async (_case, match) => {
    const { state, disks, leadership, proposed, advance, leaseSilences } = setup()
    const isGivenUpAfter = async (terms: number): Promise<boolean> => {
      for (let term = 0; term < terms; term++) {
        leadership.term++
        for (let second = 0; second < 12; second++) {
          state.followerMatch = second === 0 ? 0 : match
          await advance(1_000)
        }
      }
      return proposed.some(({ args }) => args[0] === 300)
    }
    disks.log = used(87)
    expect([await isGivenUpAfter(50), await isGivenUpAfter(12)]).toEqual([false, true])
    for (state.followerMatch of [20, 25]) await advance(1_000)
    expect([...leaseSilences.rows()]).toEqual([])
  })

  test('logs that a lagging member prevents deletion on a filling disk', async () => {
    const { disks, proposed, log, advance } = setup({ followerMatch: 5 })
    disks.log = used(90)
    for (let check = 0; check < 3; check++) await advance(1000)
    expect([proposed, log.texts]).toEqual([[], [expect.stringContaining('a member has not replicated them yet')]])
  })

  test('checks a filling disk every second', async () => {
    const { disks, table, proposed, advance } = setup()
    await advance(1000)
    disks.log = used(90)
    await advance(1000)
    expect(proposed).toEqual([])
    disks.log = used(80)
    await advance()
    disks.log = used(90)
    await advance(1000)
    expect(proposed.map(({ args }) => args)).toEqual([[300]])
    // Deletion takes a moment on every node, and must not trigger further deletion in the meantime.
    table.offset = 300
    await advance(1000)
    expect(proposed).toHaveLength(1)
  })

  test('checks the disks within a second of becoming the leader', async () => {
    const { disks, leadership, proposed, advance } = setup()
    leadership.isReady = false
    await advance()
    await advance(3000)
    disks.log = used(90)
    leadership.isReady = true
    await advance(1000)
    expect(proposed.map(({ args }) => args)).toEqual([[300]])
  })

  test('deletes for a follower with a full disk, unless that follower is stalled', async () => {
    const { state, proposed, advance } = setup({ followerMatch: 25 })
    await advance()
    state.followerUsed = 1
    await advance()
    expect(proposed).toEqual([])
    state.followerMatch = 35
    await advance()
    expect(proposed.map(({ args }) => args)).toEqual([[300]])
  })

  test('keeps refusing sends when a full disk has stalled a follower that the quorum needs', async () => {
    const { state, service, advance } = setup({ followerMatch: 25 })
    state.followerUsed = 1
    const refusals = []
    for (let check = 0; check < 3; check++) {
      await advance()
      refusals.push(service.admission.spaceRefusal(undefined, 1, 0, 'a client'))
    }
    expect(refusals).not.toContain(undefined)
  })

  test('deletes only expired segments for one full disk out of three, since a quorum can still write', async () => {
    const { state, disks, proposed, advance } = setup({ expired: 1, voters: ['n0', 'n1', 'n2'] })
    state.followerUsed = 0.9
    await advance()
    expect(proposed.map(({ args }) => args)).toEqual([[100]])
    disks.log = used(90)
    await advance()
    expect(proposed.map(({ args }) => args)).toEqual([[100], [300]])
  })

  describe('with pending messages in old segments', () => {
    test('rewrites a log of mostly pending messages once, and again only when that would double the free space', async () => {
      const fixture = setupWithTimers()
      const { state, disks, advance } = fixture
      disks.log = { totalBytes: 10_000, freeBytes: 1_000 }
      for (let i = 0; i < 20; i++) {
        await advance()
        drop(fixture)
      }
      expect(state.rewrittenBytes).toBe(400)
      expect(fixture.log.texts.at(-1)).toContain('almost the whole log consists of pending timer messages')
      fixture.grow(3)
      await advance()
      expect(fixture.proposed).toHaveLength(0)
      disks.log = { totalBytes: 10_000, freeBytes: 300 }
      await advance()
      expect(fixture.proposed).toHaveLength(1)
    })

    test('does not rewrite messages after a segment that must be retained', async () => {
      const { state, disks, proposed, advance } = setup()
      const requested: number[] = []
      state.rewrite = (offset) => {
        requested.push(offset)
        return offset > 150 ? 150 : Infinity
      }
      disks.log = used(90)
      await advance()
      expect([requested, proposed.map(({ args }) => args)]).toEqual([[100, 200], [[100]]])
    })

    test('logs that pending messages prevent deletion if they cannot be rewritten', async () => {
      const { state, disks, proposed, log, advance } = setup()
      state.rewrite = () => 50
      disks.log = used(90)
      for (let check = 0; check < 3; check++) await advance(1000)
      expect([proposed, log.texts]).toEqual([
        [],
        [
          'the disk is filling up, but no segment can be deleted: they contain pending messages that could not be rewritten yet',
        ],
      ])
    })

    test('uses only a fraction of the free space for each rewrite', async () => {
      const fixture = setupWithTimers()
      fixture.disks.log = { totalBytes: 10_000, freeBytes: 600 }
      await fixture.advance()
      expect([fixture.proposed.map(({ args }) => args), fixture.state.rewrittenBytes]).toEqual([[[200]], 200])
    })
  })

  test('a manual cleanup deletes exactly the expired segments, even during a periodic check', async () => {
    const { grow, disks, service, proposed } = setup({ expired: 15 })
    grow(20)
    disks.log = used(90)
    const checking = service.decide()
    await service.decide(true)
    await checking
    expect(proposed.at(-1)?.args).toEqual([1500])
  })

  test('does not modify the log while a snapshot is being installed', async () => {
    const { state, table, advance } = setup()
    table.offset = 200
    state.isInstallingSnapshot = true
    await advance()
    expect([state.store, state.log]).toEqual([0, 0])
    state.isInstallingSnapshot = false
    await advance()
    expect([state.store, state.log]).toEqual([200, 200])
  })

  test('does not modify the log if a snapshot installation starts while the queues are being trimmed', async () => {
    const { state, table, advance } = setup()
    table.offset = 200
    state.duringMove = () => {
      state.isInstallingSnapshot = true
    }
    await advance()
    expect([state.store, state.log]).toEqual([200, 0])
  })

  test.each(['data', 'log'] as const)('frees space when the %s disk is full', async (which) => {
    const { disks, proposed, advance } = setup()
    await advance()
    expect(proposed).toEqual([])
    disks[which] = used(90)
    await advance()
    expect(proposed.map(({ args }) => args)).toEqual([[300]])
  })
})
