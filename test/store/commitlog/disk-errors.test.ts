import { describe, expect, test } from 'vitest'
import { errorCode } from '../../../src/lib/errors.ts'
import { seededRandom } from '../../../src/lib/prng.ts'
import { codeOf } from '../../support/error-code.ts'
import { FaultyFileSystem } from '../../../testkit/disk/faulty-file-system.ts'
import { type OpenedNode, closeNode, draftOf, openNode, readAll } from './log-support.ts'

function append(node: OpenedNode, count = 1, bodyBytes = 100): void {
  for (let i = 0; i < count; i++) {
    const index = node.log.end.index + 1
    node.log.append({ index, term: 1 }, draftOf(index, bodyBytes))
  }
}

const noop = (): void => undefined

async function turns(count = 60): Promise<void> {
  for (let i = 0; i < count; i++) await Promise.resolve()
}

/** Whether a promise settles within a few microtask turns. */
async function isDone(work: Promise<unknown> | undefined): Promise<boolean> {
  let done = false
  const settle = (): void => {
    done = true
  }
  Promise.resolve(work).then(settle, settle)
  await turns()
  return done
}

describe('a full disk', () => {
  test('blocks stable() until space is freed, without a restart', async () => {
    const disk = new FaultyFileSystem()
    const node = await openNode(disk)
    append(node, 5)
    await node.log.stable()
    disk.capacityBytes = disk.paths().reduce((sum, path) => sum + disk.content(path).length, 0) + 100
    append(node, 5)
    const stable = node.log.stable()
    expect(await isDone(stable)).toBe(false)
    expect(node.diskFull).toEqual([true])
    expect(node.log.isDiskFull).toBe(true)
    expect(node.log.pendingBytes).toBeGreaterThan(0)
    for (let i = 0; i < 5; i++) {
      node.clock.advance(500)
      await turns()
    }
    expect(node.diskFull).toEqual([true])
    disk.capacityBytes = Infinity
    node.clock.advance(500)
    await stable
    expect(node.diskFull).toEqual([true, false])
    expect(node.log.pendingBytes).toBe(0)
    expect(node.log.flushed).toEqual(node.log.end)
    disk.crash(seededRandom(1), 0)
    expect((await openNode(disk)).log.end.index).toBe(10)
    expect(node.failures).toEqual([])
  })

  test('does not block flushing earlier writes, which retention depends on', async () => {
    const disk = new FaultyFileSystem()
    const node = await openNode(disk, { options: { mode: 'async', maxUnflushedMs: 1000 } })
    append(node, 5)
    await node.log.stable()
    const { offset } = node.log.end
    disk.capacityBytes = disk.paths().reduce((sum, path) => sum + disk.content(path).length, 0) + 100
    append(node, 5)
    expect(await isDone(node.log.stable())).toBe(false)
    expect(await isDone(node.log.flush())).toBe(false)
    expect(await isDone(node.log.flush(offset))).toBe(true)
    expect(node.log.flushed.offset).toBe(offset)
  })

  test('is retried when it occurs during a segment roll', async () => {
    const disk = new FaultyFileSystem()
    const node = await openNode(disk)
    disk.fail('open', 'ENOSPC', { path: /\d{20}$/, times: 1 })
    append(node, 30)
    const stable = node.log.stable()
    expect(await isDone(stable)).toBe(false)
    expect(node.diskFull).toEqual([true])
    node.clock.advance(500)
    await stable
    expect(node.diskFull).toEqual([true, false])
    expect(await readAll(node.log)).toHaveLength(30)
  })

  test('does not prevent abandoning the log', async () => {
    const disk = new FaultyFileSystem()
    const node = await openNode(disk)
    append(node, 2)
    await node.log.stable()
    disk.fail('writev', 'ENOSPC', { path: /\d{20}$/, times: 1e9 })
    append(node, 2)
    const stable = node.log.stable()
    expect(await isDone(stable)).toBe(false)
    await node.log.abandon()
    expect(await codeOf(stable)).toBe('STORE_CLOSED')
    disk.kill()
    expect((await openNode(disk)).log.end.index).toBe(2)
  })

  test('is not retried once the node is stopping', async () => {
    for (const isFullBeforeStop of [true, false]) {
      const disk = new FaultyFileSystem()
      const node = await openNode(disk)
      append(node, 2)
      await node.log.stable()
      disk.fail('writev', 'ENOSPC', { path: /\d{20}$/, times: 1e9 })
      if (!isFullBeforeStop) node.log.abortRetries()
      append(node, 2)
      const stable = node.log.stable()
      expect(await isDone(stable)).toBe(!isFullBeforeStop)
      node.log.abortRetries()
      expect(await codeOf(stable)).toBe('STORE_CLOSED')
      await node.log.abandon()
      disk.kill()
      expect((await openNode(disk)).log.end.index).toBe(2)
    }
  })

  test('does not prevent a clean close, which skips the index and the shutdown marker', async () => {
    const disk = new FaultyFileSystem()
    const node = await openNode(disk)
    append(node, 30)
    await node.log.stable()
    disk.fail('writev', 'ENOSPC', { path: /(\.index\.new|clean)$/, times: 1e9 })
    await closeNode(node)
    expect(node.failures).toEqual([])
    expect((await openNode(disk)).log.end.index).toBe(30)
  })
})

describe('a disk failure', () => {
  test.each([
    ['fdatasync', 'EIO', 'STORE_WRITE_FAILED'],
    ['writev', 'EIO', 'STORE_WRITE_FAILED'],
    ['writev', 'EROFS', 'STORE_WRITE_FAILED'],
  ] as const)('in %s with %s fails the log permanently', async (operation, code, expectedCode) => {
    const disk = new FaultyFileSystem()
    const node = await openNode(disk)
    append(node, 3)
    await node.log.stable()
    disk.fail(operation, code, { path: /\d{20}$/ })
    append(node, 1)
    const first = node.log.stable()
    append(node, 1)
    const second = node.log.stable()
    expect(await codeOf(first)).toBe(expectedCode)
    expect(await codeOf(second)).toBe(expectedCode)
    expect(await codeOf(node.log.stable())).toBe(expectedCode)
    expect(node.failures.map(errorCode)).toEqual([expectedCode])
    expect(node.log.flushed.index).toBe(3)
    expect(await codeOf(node.log.close())).toBe(expectedCode)
    expect(disk.paths()).not.toContain('data/clean')
  })

  test('is reported after the next flush if the data directory was deleted', async () => {
    const disk = new FaultyFileSystem()
    const node = await openNode(disk)
    for (const path of disk.paths()) disk.remove(path)
    node.clock.advance(1_000)
    await turns()
    expect(node.failures).toEqual([])
    append(node, 1)
    await node.log.stable()
    node.clock.advance(100)
    await turns()
    expect(node.failures.map(errorCode)).toEqual(['STORE_FILE_MISSING'])
  })

  test('in fsync makes recovery rewrite the affected bytes', async () => {
    const disk = new FaultyFileSystem()
    const node = await openNode(disk)
    append(node, 3)
    await node.log.stable()
    disk.fail('fdatasync', 'EIO', { path: /\d{20}$/ })
    append(node, 2)
    await codeOf(node.log.stable())
    disk.kill()
    // The page cache holds five entries, marked clean; the disk has three.
    const reopened = await openNode(disk)
    expect(reopened.log.end.index).toBe(5)
    expect(reopened.log.recovery.rewrittenBytes).toBeGreaterThan(0)
    disk.crash(seededRandom(1), 0)
    expect((await openNode(disk)).log.end.index).toBe(5)
  })

  test.each(['EIO', 'ENOSPC'])('in a background fsync (%s) is reported even if no caller is waiting', async (code) => {
    const disk = new FaultyFileSystem()
    const node = await openNode(disk, { options: { mode: 'async', maxUnflushedMs: 1000 } })
    append(node, 1)
    await node.log.stable()
    disk.fail('fdatasync', code, { path: /\d{20}$/ })
    node.clock.advance(600)
    await turns()
    expect(node.failures.map(errorCode)).toEqual(['STORE_SYNC_FAILED'])
    expect(await codeOf(node.log.stable())).toBe('STORE_SYNC_FAILED')
  })

  test.each([
    ['a change to sync mode', 0],
    ['the unflushed time limit', 1200],
  ] as const)('in an fsync required by %s rejects all waiters', async (what, afterMs) => {
    const disk = new FaultyFileSystem()
    const node = await openNode(disk, { options: { mode: 'async', maxUnflushedMs: 1000 } })
    append(node, 1)
    await node.log.stable()
    const blocked: (() => void)[] = []
    disk.before = (operation) =>
      operation === 'fdatasync' ? new Promise((resolve) => blocked.push(resolve)) : undefined
    disk.fail('fdatasync', 'EIO', { path: /\d{20}$/ })
    node.clock.advance(afterMs)
    if (what.includes('change')) node.log.setFlushMode('sync')
    append(node, 1)
    const stable = codeOf(node.log.stable())
    await turns()
    for (const release of blocked) release()
    expect(await stable).toBe('STORE_SYNC_FAILED')
    expect(node.failures).toHaveLength(1)
  })
})

describe('group commit', () => {
  test('keeps one flush in flight and batches later appends into the next', async () => {
    const disk = new FaultyFileSystem()
    const node = await openNode(disk)
    let syncs = 0
    let release = noop
    disk.before = (operation, path) => {
      if (operation !== 'fdatasync' || !/\d{20}$/.test(path)) return undefined
      syncs++
      return syncs === 1
        ? new Promise((resolve) => {
            release = resolve
          })
        : undefined
    }
    append(node)
    const first = node.log.stable()
    await turns()
    const later: (Promise<void> | undefined)[] = []
    for (let i = 0; i < 10; i++) {
      append(node)
      later.push(node.log.stable())
    }
    expect(syncs).toBe(1)
    expect(await isDone(first)).toBe(false)
    release()
    await Promise.all([first, ...later])
    expect(syncs).toBe(2)
    expect(node.log.flushed.index).toBe(11)
  })

  test('finds entries queued after a truncation while the old ones are being written', async () => {
    const disk = new FaultyFileSystem()
    const node = await openNode(disk, { options: { tailCacheBytes: 0 } })
    append(node, 8)
    disk.before = (operation) => (operation === 'truncate' ? new Promise(() => undefined) : undefined)
    void node.log.stable()
    node.log.truncateAfter(2)
    const ends = [3, 4, 5].map((index) => {
      node.log.append({ index, term: 2 }, draftOf(index, 70))
      return node.log.end.offset
    })
    await turns()
    // All eight old entries are written, so the file still holds the old entry 4.
    node.log.truncateAfter(4)
    expect(node.log.end.offset).toBe(ends[1])
  })

  test('resolves immediately when there is nothing to flush', async () => {
    const node = await openNode(new FaultyFileSystem())
    append(node)
    await node.log.stable()
    expect(await isDone(node.log.stable())).toBe(true)
  })

  test('makes async writes durable after a switch to sync mode', async () => {
    const disk = new FaultyFileSystem()
    const node = await openNode(disk, { options: { mode: 'async' } })
    append(node, 2)
    await node.log.stable()
    node.log.setFlushMode('sync')
    append(node, 1)
    await node.log.stable()
    disk.crash(seededRandom(1), 0)
    expect((await openNode(disk)).log.end.index).toBe(3)
  })

  test('flushes on a switch to sync mode without a new append', async () => {
    const disk = new FaultyFileSystem()
    const node = await openNode(disk, { options: { mode: 'async' } })
    append(node)
    await node.log.stable()
    expect(node.log.flushed.index).toBe(0)
    node.log.setFlushMode('sync')
    await node.log.stable()
    expect(node.log.flushed.index).toBe(1)
    await closeNode(node)
  })
})

describe('async flush', () => {
  test('is stable once written, and durable in the background', async () => {
    const disk = new FaultyFileSystem()
    const node = await openNode(disk, { options: { mode: 'async', maxUnflushedMs: 1000 } })
    append(node, 3)
    await node.log.stable()
    expect(node.log.flushed.index).toBe(0)
    node.clock.advance(600)
    await turns()
    expect(node.log.flushed.index).toBe(3)
  })

  test.each([
    ['bytes', { maxUnflushedBytes: 500, maxUnflushedMs: 1e9 }],
    ['time', { maxUnflushedBytes: 1e9, maxUnflushedMs: 1000 }],
  ] as const)('waits for the fsync when the unflushed %s limit is reached', async (_what, limits) => {
    const disk = new FaultyFileSystem()
    const node = await openNode(disk, { options: { mode: 'async', segmentBytes: 1e6, ...limits } })
    const blocked: (() => void)[] = []
    disk.before = (operation, path) =>
      operation === 'fdatasync' && /\d{20}$/.test(path) ? new Promise((resolve) => blocked.push(resolve)) : undefined
    append(node, 1)
    expect(await isDone(node.log.stable())).toBe(true)
    node.clock.advance(600)
    await turns()
    node.clock.advance(600)
    append(node, 3)
    const stable = node.log.stable()
    expect(await isDone(stable)).toBe(false)
    while (!(await isDone(stable))) blocked.shift()?.()
    expect(node.log.flushed.index).toBeGreaterThan(0)
  })
})
