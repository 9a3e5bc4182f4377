import { describe, expect, test } from 'vitest'
import { fc, test as property } from '@fast-check/vitest'
import { seededRandom } from '../../../src/lib/prng.ts'
import type { CommitLog } from '../../../src/store/commitlog/commit-log.ts'
import { LOG_ORIGIN } from '../../../src/store/common/log-position.ts'
import type { SnapshotTarget } from '../../../src/store/commitlog/log-snapshot-installer.ts'
import { present } from '../../../src/lib/assert.ts'
import { DEFAULT_RETENTION_OPTIONS, RetentionClock, retentionOffset } from '../../../src/store/commitlog/retention.ts'
import { FaultyFileSystem } from '../../../testkit/disk/faulty-file-system.ts'
import { closeNode, draftOf, openNode, readAll } from './log-support.ts'

async function turns(count = 100): Promise<void> {
  for (let i = 0; i < count; i++) await Promise.resolve()
}

describe('the scrub', () => {
  test('finds corruption in sealed segments at the configured rate and skips the active one', async () => {
    const disk = new FaultyFileSystem()
    const node = await openNode(disk, { options: { scrubBytesPerSecond: 2000, scrubPauseMs: 1000 } })
    for (let index = 1; index <= 60; index++) node.log.append({ index, term: 1 }, draftOf(index, 150))
    await node.log.stable()
    const cold = node.log.segments().slice(0, -1)
    const last = node.log.segments().at(-1)
    disk.flip('data/commitlog/00000000000000000000', 700, 2)
    disk.flip(`data/commitlog/${String(last?.startOffset).padStart(20, '0')}`, 60, 2)
    const bytes = cold.reduce((sum, segment) => sum + segment.endOffset - segment.startOffset, 0)
    const steps = Math.ceil((bytes / 2000) * 10)
    for (let i = 0; i < steps / 2; i++) {
      node.clock.advance(100)
      await turns()
    }
    // The first pass is only half done.
    expect(node.corruptions).toHaveLength(1)
    for (let i = 0; i < steps * 2; i++) {
      node.clock.advance(100)
      await turns()
    }
    expect(node.corruptions).toHaveLength(1)
    expect(node.log.corruptRanges()).toEqual(node.corruptions)
    expect(node.corruptions[0]?.offset).toBeLessThanOrEqual(700)
    expect(node.corruptions[0]?.end).toBeGreaterThan(700)
    await closeNode(node)
  })
})

describe('retention', () => {
  const hourMs = 3_600_000
  const segments = [1, 2, 3, 4].map((i) => ({ endOffset: i * 100, lastTimestampMs: i * hourMs }))
  const options = { ...DEFAULT_RETENTION_OPTIONS, reservedMs: 10 * hourMs }
  const all = { coveredOffset: 1e9, replicatedOffset: 1e9 }
  const input = { segments, nowMs: 12.5 * hourMs, agedOffset: 0, hour: 4, diskUsedRatio: 0.5, ...all }

  test('deletes expired segments only at the configured hour', () => {
    expect(retentionOffset(input, options)).toBe(200)
    expect(retentionOffset({ ...input, hour: 5 }, options)).toBeUndefined()
  })

  test('deletes expired segments at any hour above maxUsedRatio', () => {
    expect(retentionOffset({ ...input, hour: 5, diskUsedRatio: 0.76 }, options)).toBe(200)
  })

  test('deletes unexpired segments above forceUsedRatio', () => {
    expect(retentionOffset({ ...input, hour: 5, diskUsedRatio: 0.86 }, options)).toBe(300)
  })

  test('deletes only expired segments on a full disk while a voter lacks the rest', () => {
    const full = { ...input, hour: 5, diskUsedRatio: 0.86 }
    expect(retentionOffset({ ...full, replicatedOffset: 0 }, options)).toBe(200)
    expect(retentionOffset({ ...full, replicatedOffset: 299 }, options)).toBe(200)
  })

  test('respects the checkpointed offset and the batch limit', () => {
    expect(retentionOffset({ ...input, coveredOffset: 199 }, options)).toBe(100)
    expect(retentionOffset({ ...input, coveredOffset: 99 }, options)).toBeUndefined()
    expect(retentionOffset(input, { ...options, maxSegments: 1 })).toBe(100)
  })

  property.prop([fc.nat(1000), fc.nat(23), fc.double({ min: 0, max: 1, noNaN: true }), fc.nat(500)])(
    'never deletes the active segment or part of a segment',
    (hours, hour, diskUsedRatio, coveredOffset) => {
      const offset = retentionOffset({ ...input, nowMs: hours * hourMs, hour, diskUsedRatio, coveredOffset }, options)
      expect([undefined, 100, 200, 300]).toContain(offset)
      if (offset !== undefined) expect(offset).toBeLessThanOrEqual(coveredOffset)
    },
  )

  test('ignores a forward clock jump and follows a backward one', () => {
    const clock = new RetentionClock({ wallMs: 1000, monotonicMs: 0 })
    expect(clock.nowMs({ wallMs: 1100, monotonicMs: 100 })).toBe(1100)
    expect(clock.nowMs({ wallMs: 1_000_000, monotonicMs: 200 })).toBe(1200)
    expect(clock.nowMs({ wallMs: 500, monotonicMs: 300 })).toBe(500)
    expect(clock.nowMs({ wallMs: 2000, monotonicMs: 400 })).toBe(600)
  })

  test('accepts a clock that has been ahead for a day, as after booting with an unset clock', () => {
    const clock = new RetentionClock({ wallMs: 0, monotonicMs: 0 })
    const readings = Array.from({ length: 26 }, (_, hour) =>
      clock.nowMs({ wallMs: 1e12 + hour * hourMs, monotonicMs: hour * hourMs }),
    )
    expect(readings.filter((nowMs) => nowMs < 1e12)).toHaveLength(24)
    expect(readings.at(-1)).toBe(1e12 + 25 * hourMs)
  })
})

test('retries deleting a segment whose unlink failed with ENOSPC', async () => {
  const { disk } = await laggingLog()
  const node = await openNode(disk)
  const { endOffset } = present(node.log.segments()[1], 'second segment')
  const files = (): readonly number[] =>
    disk.paths().flatMap((path) => (/\/\d{20}$/.test(path) ? Number(path.slice(-20)) : []))
  disk.fail('unlink', 'ENOSPC', { path: /\/\d{20}$/ })
  await expect(node.log.dropBefore(endOffset)).rejects.toMatchObject({ code: 'ENOSPC' })
  expect(files()).toContain(0)
  await node.log.dropBefore(endOffset)
  expect(files()[0]).toBe(endOffset)
  expect(node.failures).toEqual([])
})

async function laggingLog(): Promise<{ disk: FaultyFileSystem }> {
  const disk = new FaultyFileSystem()
  const node = await openNode(disk)
  for (let index = 1; index <= 40; index++) node.log.append({ index, term: 1 }, draftOf(index, 150))
  await closeNode(node)
  return { disk }
}

/** A snapshot target at the start of the third segment, and the number of entries after it. */
function snapshotWithin(log: CommitLog): {
  readonly to: Pick<SnapshotTarget, 'start' | 'membership'>
  readonly kept: number
} {
  const { startOffset } = present(log.segments()[2], 'third segment')
  const { lastIndex } = present(log.segments()[1], 'second segment')
  const position = { offset: startOffset, index: lastIndex, term: 1, crc: 0, timestampMs: 0 }
  return { to: { start: position, membership: undefined }, kept: log.end.index - lastIndex }
}

describe('installing a snapshot', () => {
  const start = { offset: 70_000, index: 500, term: 9, crc: 77, timestampMs: 1_700_000_000_500 }
  const membership = { index: 450, bytes: Buffer.from('voters') }

  test('replaces the log with an empty one at the snapshot position', async () => {
    const { disk } = await laggingLog()
    const node = await openNode(disk)
    await readAll(node.log)
    let installed = 0
    await node.log.installSnapshot({ start, membership, install: async () => void installed++ })
    expect(installed).toBe(1)
    expect(node.log.state()).toEqual({ start: { index: 500, term: 9 }, runs: [], memberships: [membership] })
    expect(node.log.read(1, 1, 1)).toBeUndefined()
    node.log.append({ index: 501, term: 9 }, draftOf(1))
    await node.log.stable()
    const frames = await readAll(node.log)
    disk.crash(seededRandom(1), 0)
    const again = await openNode(disk)
    expect(again.log.state()).toMatchObject({ start: { index: 500, term: 9 }, memberships: [membership] })
    expect(Buffer.concat(await readAll(again.log)).equals(Buffer.concat(frames))).toBe(true)
  })

  test('keeps matching later entries and drops earlier corrupt ones', async () => {
    const { disk } = await laggingLog()
    disk.flip('data/commitlog/00000000000000000000', 700, 2)
    const node = await openNode(disk)
    const { to, kept } = snapshotWithin(node.log)
    await expect(readAll(node.log)).rejects.toThrow()
    expect(node.log.corruptRanges()).toHaveLength(1)
    let installed = 0
    await node.log.installSnapshot({ ...to, install: async () => void installed++ })
    expect(installed).toBe(1)
    expect(node.log.corruptRanges()).toEqual([])
    expect(node.log.start).toMatchObject({ index: to.start.index, offset: to.start.offset })
    expect(await readAll(node.log)).toHaveLength(kept)
    const again = node.log.installSnapshot({ ...to, start: LOG_ORIGIN, install: () => Promise.resolve() })
    await expect(again).rejects.toThrow('is older than the log start')
    await closeNode(node)
    const reopened = await openNode(disk)
    expect(await readAll(reopened.log)).toHaveLength(kept)
  })

  test('keeps matching later entries across a crash at any step', async () => {
    const outcomes = new Set<string>()
    for (let at = 0; at < 30; at++) {
      const { disk } = await laggingLog()
      const node = await openNode(disk)
      const { to, kept } = snapshotWithin(node.log)
      let installed = false
      disk.crashAfter(at)
      const reset = node.log.installSnapshot({
        ...to,
        install: async () => {
          installed = true
        },
      })
      await Promise.race([reset, disk.whenDown])
      disk.crash(seededRandom(at))
      let installedAgain = false
      const again = await openNode(disk, {
        installSnapshot: async () => {
          installedAgain = true
        },
      })
      const isNew = again.log.start.index > 0
      outcomes.add(`${isNew} ${installedAgain}`)
      expect(isNew).toBe(installed || installedAgain)
      expect(await readAll(again.log)).toHaveLength(isNew ? kept : 40)
    }
    expect([...outcomes].sort()).toEqual(['false false', 'true false', 'true true'])
  })

  test('leaves either the complete old log or the new one after a crash at any step', async () => {
    const outcomes = new Set<string>()
    for (let at = 0; at < 60; at++) {
      const { disk } = await laggingLog()
      const node = await openNode(disk)
      let installed = false
      disk.crashAfter(at)
      const reset = node.log.installSnapshot({
        start,
        membership,
        install: async () => {
          installed = true
        },
      })
      let isDone = false
      await Promise.race([
        reset.then(() => {
          isDone = true
        }),
        disk.whenDown,
      ])
      disk.crash(seededRandom(at))
      let installedAgain = false
      const again = await openNode(disk, {
        installSnapshot: async () => {
          installedAgain = true
        },
      })
      const { index } = again.log.start
      outcomes.add(`${index} ${installedAgain}`)
      if (index === 0) {
        expect(isDone).toBe(false)
        expect(installed).toBe(false)
        expect(await readAll(again.log)).toHaveLength(40)
      } else {
        expect(installed || installedAgain).toBe(true)
        expect(again.log.state()).toEqual({ start: { index: 500, term: 9 }, runs: [], memberships: [membership] })
      }
      again.log.append({ index: again.log.end.index + 1, term: 10 }, draftOf(1))
      await again.log.stable()
      expect((await readAll(again.log)).length).toBe(index === 0 ? 41 : 1)
    }
    expect([...outcomes].sort()).toEqual(['0 false', '500 false', '500 true'])
  })
})
