import { describe, expect, test } from 'vitest'
import { begin, drop, used, waiting } from './retention-world.ts'

describe('retention', () => {
  test('retries a deletion that fails with ENOSPC instead of stopping the node', async () => {
    const { world, table, fatals, service, pass } = begin()
    table.offset = 200
    world.failure = Object.assign(new Error('no space left on device'), { code: 'ENOSPC' })
    service.apply()
    await pass()
    expect([fatals, world.log]).toEqual([[], 0])
    world.failure = undefined
    await pass()
    expect([world.store, world.log]).toEqual([200, 200])
    world.failure = new Error('disk failure')
    table.offset = 300
    service.apply()
    await pass()
    expect(fatals).toEqual([world.failure, world.failure])
  })

  test('retries a deletion that fails because the log is corrupt, since a peer may repair it', async () => {
    const { world, table, fatals, pass } = begin()
    table.offset = 200
    world.failure = Object.assign(new Error('damaged'), { code: 'STORE_CORRUPT' })
    await pass()
    world.failure = undefined
    await pass()
    expect([fatals, world.log]).toEqual([[], 200])
  })

  test('deletes only expired segments from a nearly full disk while a follower needs the log', async () => {
    const { disks, proposed, pass } = begin({ expired: 2, held: 5 })
    disks.log = used(90)
    await pass()
    expect(proposed.map(({ args }) => args)).toEqual([[200]])
  })

  test.each(['applied', 'flushed'] as const)('does not delete data that is not yet %s locally', async (which) => {
    const { world, disks, proposed, pass } = begin({ expired: 3 })
    disks.log = used(80)
    world[which] = 250
    await pass()
    expect(proposed.map(({ args }) => args)).toEqual([[200]])
  })

  test('warns when it deletes unexpired messages to free space', async () => {
    const begun = begin({ expired: 1 })
    const { log, disks, pass } = begun
    disks.log = used(80)
    await pass()
    expect([begun.proposed.length, log.texts]).toEqual([1, []])
    drop(begun)
    disks.log = used(90)
    await pass()
    expect([begun.proposed.length, log.texts]).toEqual([1, [expect.stringContaining('deleting unexpired messages')]])
  })

  test('expires segments by their local age even if their timestamps are a year ahead', async () => {
    const { clock, segments, disks, proposed, pass } = begin()
    disks.log = used(80)
    const ahead = segments.map((one) => ({ ...one, lastTimestampMs: one.lastTimestampMs + 365 * 86_400_000 }))
    segments.splice(0, segments.length, ...ahead)
    await pass()
    expect(proposed).toEqual([])
    clock.stall(73 * 3_600_000)
    await pass(0)
    expect(proposed.map(({ args }) => args)).toEqual([[300]])
  })

  test('counts reusable space in queue files as free, since those files never shrink', async () => {
    const { world, disks, proposed, pass } = begin()
    disks.data = used(90)
    await pass()
    expect(proposed).toHaveLength(1)
    world.reusableBytes = 20
    await pass()
    expect(proposed).toHaveLength(1)
    disks.log = disks.data
    await pass()
    expect(proposed).toHaveLength(2)
  })

  test('waits exactly ten minutes for a stalled follower', async () => {
    const { world, disks, proposed, pass } = begin({ held: 15 })
    const passes = async (count: number): Promise<unknown> => {
      proposed.length = 0
      for (let i = 0; i < count; i++) await pass()
      return proposed.at(-1)?.args
    }
    disks.log = used(87)
    expect(await passes(60)).toEqual([100])
    expect(await passes(1)).toEqual([300])
    world.held = 25
    expect(await passes(1)).toEqual([200])
  })

  test('logs that a lagging member prevents deletion on a filling disk', async () => {
    const { disks, proposed, log, pass } = begin({ held: 5 })
    disks.log = used(90)
    for (let look = 0; look < 3; look++) await pass(1000)
    expect([proposed, log.texts]).toEqual([[], [expect.stringContaining('a member has not replicated them yet')]])
  })

  test('checks a filling disk every second', async () => {
    const { disks, table, proposed, pass } = begin()
    await pass(1000)
    disks.log = used(90)
    await pass(1000)
    expect(proposed).toEqual([])
    disks.log = used(80)
    await pass()
    disks.log = used(90)
    await pass(1000)
    expect(proposed.map(({ args }) => args)).toEqual([[300]])
    // Deletion takes a moment on every node, and must not trigger further deletion in the meantime.
    table.offset = 300
    await pass(1000)
    expect(proposed).toHaveLength(1)
  })

  test('checks the disks within a second of becoming the leader', async () => {
    const { disks, leadership, proposed, pass } = begin()
    leadership.isReady = false
    await pass()
    await pass(3000)
    disks.log = used(90)
    leadership.isReady = true
    await pass(1000)
    expect(proposed.map(({ args }) => args)).toEqual([[300]])
  })

  test('deletes for a follower with a full disk, unless that follower is stalled', async () => {
    const { world, proposed, pass } = begin({ held: 25 })
    await pass()
    world.followerUsed = 1
    await pass()
    expect(proposed).toEqual([])
    world.held = 35
    await pass()
    expect(proposed.map(({ args }) => args)).toEqual([[300]])
  })

  test('deletes only expired segments for one full disk out of three, since a quorum can still write', async () => {
    const { world, disks, proposed, pass } = begin({ expired: 1, voters: ['n0', 'n1', 'n2'] })
    world.followerUsed = 0.9
    await pass()
    expect(proposed.map(({ args }) => args)).toEqual([[100]])
    disks.log = used(90)
    await pass()
    expect(proposed.map(({ args }) => args)).toEqual([[100], [300]])
  })

  describe('with pending messages in old segments', () => {
    test('rewrites a log of mostly pending messages once, and again only when that would double the free space', async () => {
      const begun = waiting()
      const { world, disks, pass } = begun
      disks.log = { totalBytes: 10_000, freeBytes: 1_000 }
      for (let i = 0; i < 20; i++) {
        await pass()
        drop(begun)
      }
      expect(world.storedAgain).toBe(400)
      expect(begun.log.texts.at(-1)).toContain('almost the whole log consists of pending timer messages')
      begun.grow(3)
      await pass()
      expect(begun.proposed).toHaveLength(0)
      disks.log = { totalBytes: 10_000, freeBytes: 300 }
      await pass()
      expect(begun.proposed).toHaveLength(1)
    })

    test('does not rewrite messages after a segment that must be retained', async () => {
      const { world, disks, proposed, pass } = begin()
      const asked: number[] = []
      world.keep = (offset) => {
        asked.push(offset)
        return offset > 150 ? 150 : Infinity
      }
      disks.log = used(90)
      await pass()
      expect([asked, proposed.map(({ args }) => args)]).toEqual([[100, 200], [[100]]])
    })

    test('logs that pending messages prevent deletion if they cannot be rewritten', async () => {
      const { world, disks, proposed, log, pass } = begin()
      world.keep = () => 50
      disks.log = used(90)
      for (let look = 0; look < 3; look++) await pass(1000)
      expect([proposed, log.texts]).toEqual([
        [],
        [
          'the disk is filling up, but no segment can be deleted: they contain pending messages that could not be rewritten yet',
        ],
      ])
    })

    test('uses only a fraction of the free space for each rewrite', async () => {
      const begun = waiting()
      begun.disks.log = { totalBytes: 10_000, freeBytes: 600 }
      await begun.pass()
      expect([begun.proposed.map(({ args }) => args), begun.world.storedAgain]).toEqual([[[200]], 200])
    })
  })

  test('a manual cleanup deletes exactly the expired segments, even during a periodic check', async () => {
    const { grow, disks, service, proposed } = begin({ expired: 15 })
    grow(20)
    disks.log = used(90)
    const looking = service.decide()
    await service.decide(true)
    await looking
    expect(proposed.at(-1)?.args).toEqual([1500])
  })

  test('does not modify the log while a snapshot is being installed', async () => {
    const { world, table, pass } = begin()
    table.offset = 200
    world.isReplacing = true
    await pass()
    expect([world.store, world.log]).toEqual([0, 0])
    world.isReplacing = false
    await pass()
    expect([world.store, world.log]).toEqual([200, 200])
  })

  test('does not modify the log if a snapshot installation starts while the queues are being trimmed', async () => {
    const { world, table, pass } = begin()
    table.offset = 200
    world.meanwhile = () => (world.isReplacing = true)
    await pass()
    expect([world.store, world.log]).toEqual([200, 0])
  })

  test.each(['data', 'log'] as const)('frees space when the %s disk is full', async (which) => {
    const { disks, proposed, pass } = begin()
    await pass()
    expect(proposed).toEqual([])
    disks[which] = used(90)
    await pass()
    expect(proposed.map(({ args }) => args)).toEqual([[300]])
  })
})
