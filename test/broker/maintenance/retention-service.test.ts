import { describe, expect, test } from 'vitest'
import { begin, drop, used, waiting } from './retention-world.ts'

describe('retention', () => {
  test('lets go of the log’s front once there is room for what is written first: a full disk ends no node', async () => {
    const { world, table, fatals, service, pass } = begin()
    table.offset = 200
    world.failure = Object.assign(new Error('no space left on device'), { code: 'ENOSPC' })
    service.apply()
    await pass()
    expect([fatals, world.log]).toEqual([[], 0])
    world.failure = undefined
    await pass()
    expect([world.store, world.log]).toEqual([200, 200])
    world.failure = new Error('the disk is broken')
    table.offset = 300
    service.apply()
    await pass()
    expect(fatals).toEqual([world.failure, world.failure])
  })

  test('lets go later where the log has rotted that tells where queues begin: a peer brings that, if the node does not end', async () => {
    const { world, table, fatals, pass } = begin()
    table.offset = 200
    world.failure = Object.assign(new Error('damaged'), { code: 'STORE_CORRUPT' })
    await pass()
    world.failure = undefined
    await pass()
    expect([fatals, world.log]).toEqual([[], 200])
  })

  test('takes what is expired from a disk that is nearly full, whoever still has to be sent it, and nothing else', async () => {
    const { disks, proposed, pass } = begin({ expired: 2, held: 5 })
    disks.log = used(90)
    await pass()
    expect(proposed.map(({ args }) => args)).toEqual([[200]])
  })

  test.each(['applied', 'flushed'] as const)('takes nothing that is not %s here yet', async (which) => {
    const { world, disks, proposed, pass } = begin({ expired: 3 })
    disks.log = used(80)
    world[which] = 250
    await pass()
    expect(proposed.map(({ args }) => args)).toEqual([[200]])
  })

  test('warns where messages go that have not expired, consumed or not: the disk has no room for them', async () => {
    const begun = begin({ expired: 1 })
    const { log, disks, pass } = begun
    disks.log = used(80)
    await pass()
    expect([begun.proposed.length, log.texts]).toEqual([1, []])
    drop(begun)
    disks.log = used(90)
    await pass()
    expect([begun.proposed.length, log.texts]).toEqual([1, [expect.stringContaining('have not expired')]])
  })

  test('takes what was here for as long as it is kept, though the clock of who stored it was a year ahead', async () => {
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

  test('drops for a disk that its queues have filled no more than makes room in their files, which never shrink', async () => {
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

  test('waits ten minutes for a follower that takes nothing, as its disk is full of something else, and no longer', async () => {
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

  test('says for whom all old segments stay on a disk that fills up', async () => {
    const { disks, proposed, log, pass } = begin({ held: 5 })
    disks.log = used(90)
    for (let look = 0; look < 3; look++) await pass(1000)
    expect([proposed, log.texts]).toEqual([[], [expect.stringContaining('a member lacks them that is waited for')]])
  })

  test('looks at a disk that fills up every second: a full one could not let go of anything', async () => {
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
    // What was let go of takes a moment to be gone, here and on other disks: no more goes for the same reason.
    table.offset = 300
    await pass(1000)
    expect(proposed).toHaveLength(1)
  })

  test('looks at the disks within a second once it leads: leadership moves when they are full', async () => {
    const { disks, leadership, proposed, pass } = begin()
    leadership.isReady = false
    await pass()
    await pass(3000)
    disks.log = used(90)
    leadership.isReady = true
    await pass(1000)
    expect(proposed.map(({ args }) => args)).toEqual([[300]])
  })

  test('makes room for a follower whose disk is filled, and for none that takes nothing: it would not hear of it', async () => {
    const { world, proposed, pass } = begin({ held: 25 })
    await pass()
    world.followerUsed = 1
    await pass()
    expect(proposed).toEqual([])
    world.held = 35
    await pass()
    expect(proposed.map(({ args }) => args)).toEqual([[300]])
  })

  test('drops for one full disk of three what has expired, and nothing else: the others can write without it', async () => {
    const { world, disks, proposed, pass } = begin({ expired: 1, voters: ['n0', 'n1', 'n2'] })
    world.followerUsed = 0.9
    await pass()
    expect(proposed.map(({ args }) => args)).toEqual([[100]])
    disks.log = used(90)
    await pass()
    expect(proposed.map(({ args }) => args)).toEqual([[100], [300]])
  })

  describe('where messages wait in old segments, and are stored again before these go', () => {
    test('goes through a log of little else once by force, and again when others would make as much room as is left', async () => {
      const begun = waiting()
      const { world, disks, pass } = begun
      disks.log = { totalBytes: 10_000, freeBytes: 1_000 }
      for (let i = 0; i < 20; i++) {
        await pass()
        drop(begun)
      }
      expect(world.storedAgain).toBe(400)
      expect(begun.log.texts.at(-1)).toContain('nearly all of the log waits for a time of its own')
      begun.grow(3)
      await pass()
      expect(begun.proposed).toHaveLength(0)
      disks.log = { totalBytes: 10_000, freeBytes: 300 }
      await pass()
      expect(begun.proposed).toHaveLength(1)
    })

    test('stores none of them again that lie behind a segment which stays', async () => {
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

    test('says why all of these stay on a disk that fills up, where they cannot be stored again', async () => {
      const { world, disks, proposed, log, pass } = begin()
      world.keep = () => 50
      disks.log = used(90)
      for (let look = 0; look < 3; look++) await pass(1000)
      expect([proposed, log.texts]).toEqual([
        [],
        ['a disk fills up, and all segments stay: messages wait in them that could not be stored again yet'],
      ])
    })

    test('takes no more room for them at once than a share of what is left', async () => {
      const begun = waiting()
      begun.disks.log = { totalBytes: 10_000, freeBytes: 600 }
      await begun.pass()
      expect([begun.proposed.map(({ args }) => args), begun.world.storedAgain]).toEqual([[[200]], 200])
    })
  })

  test('drops by hand all that has expired, also where it is being looked at, and nothing else', async () => {
    const { grow, disks, service, proposed } = begin({ expired: 15 })
    grow(20)
    disks.log = used(90)
    const looking = service.decide()
    await service.decide(true)
    await looking
    expect(proposed.at(-1)?.args).toEqual([1500])
  })

  test('leaves a log alone whose place a leader’s state is taking', async () => {
    const { world, table, pass } = begin()
    table.offset = 200
    world.isReplacing = true
    await pass()
    expect([world.store, world.log]).toEqual([0, 0])
    world.isReplacing = false
    await pass()
    expect([world.store, world.log]).toEqual([200, 200])
  })

  test('leaves it alone also where that begins while queues come to begin later', async () => {
    const { world, table, pass } = begin()
    table.offset = 200
    world.meanwhile = () => (world.isReplacing = true)
    await pass()
    expect([world.store, world.log]).toEqual([200, 0])
  })

  test.each(['data', 'log'] as const)(
    'makes room when the disk of the %s is filled, which may be another',
    async (which) => {
      const { disks, proposed, pass } = begin()
      await pass()
      expect(proposed).toEqual([])
      disks[which] = used(90)
      await pass()
      expect(proposed.map(({ args }) => args)).toEqual([[300]])
    },
  )
})
