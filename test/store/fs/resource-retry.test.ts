import { expect, test } from 'vitest'
import { frameTerm } from '../../../src/message/entry-frame.ts'
import { LostMessages } from '../../../src/store/recovery/lost-messages.ts'
import { FaultyFileSystem, type Operation } from '../../../testkit/disk/faulty-file-system.ts'
import { closeNode, draftOf, openNode, withClockRunning, readAll } from '../commitlog/log-support.ts'

const ENTRIES = 60

/** Several segments of term 3. */
async function populatedDisk(): Promise<FaultyFileSystem> {
  const disk = new FaultyFileSystem()
  const node = await openNode(disk)
  for (let index = 1; index <= ENTRIES; index++) node.log.append({ index, term: 3 }, draftOf(index, 150))
  await closeNode(node)
  return disk
}

const operations: readonly Operation[] = ['open', 'writev', 'truncate', 'rename', 'unlink', 'fsyncDirectory']

// On a copy-on-write file system, any change can fail with ENOSPC.
test.each(operations)(
  'a multi-segment truncation retries when %s runs out of resources, and archives all truncated messages',
  async (operation) => {
    for (let nth = 0; nth < 25; nth++) {
      const disk = await populatedDisk()
      const lost = new LostMessages(disk, 'data/lost')
      const node = await openNode(disk, {
        beforeTruncate: (to, { frames }) => lost.archive(to.offset, frames, { term: 3, all: true }),
      })
      let calls = 0
      disk.before = (other) => {
        if (other === operation && calls++ === nth) disk.fail(operation, operation === 'open' ? 'EMFILE' : 'ENOSPC')
        return undefined
      }
      node.log.truncateAfter(5)
      node.log.appendEmpty({ index: 6, term: 4 })
      await withClockRunning(node.clock, node.log.stable() ?? Promise.resolve())
      disk.before = undefined
      await lost.resolvePending(() => true)
      const kept = (await readAll(node.log)).filter((frame) => frameTerm(frame, 0) === 3).length
      const { messages } = await lost.count(3)
      expect({ nth, failures: node.failures, kept, messages }).toEqual({ nth, failures: [], kept: 5, messages: 55 })
    }
  },
)

test('calls the hook before every truncation, even for the same position twice', async () => {
  const hookCalls: number[] = []
  const node = await openNode(await populatedDisk(), {
    beforeTruncate: async ({ index }) => void hookCalls.push(index),
  })
  const { lastIndex } = node.log.segments()[0] ?? { lastIndex: 0 }
  for (const term of [4, 5]) {
    node.log.truncateAfter(lastIndex)
    node.log.appendEmpty({ index: lastIndex + 1, term })
    await node.log.stable()
  }
  expect(hookCalls).toEqual([lastIndex, lastIndex])
})

test('skips the sync mark on a full disk and writes it after a later flush', async () => {
  const disk = new FaultyFileSystem()
  const node = await openNode(disk)
  const append = async (index: number): Promise<void> => {
    node.log.append({ index, term: 1 }, draftOf(index))
    await node.log.stable()
    node.clock.advance(1_000)
    await new Promise((resolve) => setImmediate(resolve))
  }
  const writes: string[] = []
  disk.before = (operation, path) => {
    if (operation === 'writev' && path.endsWith('sync-mark')) writes.push(path)
    return undefined
  }
  disk.fail('writev', 'ENOSPC', { path: /sync-mark/ })
  await append(1)
  expect([writes.length, node.failures]).toEqual([1, []])
  await append(2)
  expect([writes.length, node.failures]).toEqual([2, []])
  await closeNode(node)
  expect((await openNode(disk)).log.recovery.scannedBytes).toBe(0)
})

test('deletes segments once the log start can be written', async () => {
  const disk = await populatedDisk()
  const node = await openNode(disk)
  const { endOffset } = node.log.segments()[1] ?? { endOffset: 0 }
  disk.fail('writev', 'ENOSPC', { path: /log-start/ })
  await expect(node.log.dropBefore(endOffset)).rejects.toMatchObject({ code: 'ENOSPC' })
  await node.log.dropBefore(endOffset)
  await closeNode(node)
  expect((await openNode(disk)).log.start.offset).toBe(endOffset)
})
