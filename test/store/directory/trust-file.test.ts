import { describe, expect, test } from 'vitest'
import { TrustFile } from '../../../src/store/directory/trust-file.ts'
import { FaultyFileSystem } from '../../../testkit/disk/faulty-file-system.ts'

const PATH = 'data/trust'

async function disk(): Promise<FaultyFileSystem> {
  const fileSystem = new FaultyFileSystem()
  await fileSystem.mkdir('data')
  return fileSystem
}

async function writeTrustFile(files: FaultyFileSystem, bootId: string | null, unsynced: boolean): Promise<void> {
  const trust = await TrustFile.open(files, PATH, bootId)
  await trust.beginUnsynced()
  if (!unsynced) await trust.endUnsynced()
  await trust.close()
}

describe('an untrusted log', () => {
  test.each([
    // previous boot, current boot, unsynced, last stop, untrusted
    ['a', 'b', true, 'unclean', true],
    ['a', 'b', true, 'clean', false],
    ['a', 'b', false, 'unclean', false],
    ['a', 'a', true, 'unclean', false],
    // Without a boot id, only a clean shutdown is trusted.
    [null, null, true, 'unclean', true],
    [null, null, true, 'clean', false],
    [null, 'b', true, 'unclean', true],
    ['a', null, true, 'unclean', true],
  ] as const)('boot %s, then %s; unsynced %s; %s: %s', async (before, now, unsynced, lastStop, isUntrusted) => {
    const files = await disk()
    await writeTrustFile(files, before, unsynced)
    const trust = await TrustFile.open(files, PATH, now)
    expect(trust.isLogUntrusted(lastStop)).toBe(isUntrusted)
    await trust.close()
  })

  test('is assumed after an unclean shutdown if the file was lost', async () => {
    const trust = await TrustFile.open(await disk(), PATH, 'a')
    expect(trust.isLogUntrusted('unclean')).toBe(true)
    expect(trust.isLogUntrusted('clean')).toBe(false)
    await trust.close()
  })

  test('is determined by the boot of the last unsynced acknowledgement', async () => {
    const files = await disk()
    await writeTrustFile(files, 'a', true)
    await writeTrustFile(files, 'b', true)
    const trust = await TrustFile.open(files, PATH, 'b')
    expect(trust.isLogUntrusted('unclean')).toBe(false)
    await trust.close()
  })
})

test('records the last boot id even under sync flush', async () => {
  const files = await disk()
  const startIn = async (bootId: string | null): Promise<boolean> => {
    const trust = await TrustFile.open(files, PATH, bootId)
    const { isSameBoot } = trust
    await trust.endUnsynced()
    await trust.close()
    return isSameBoot
  }
  expect([
    await startIn('a'),
    await startIn('a'),
    await startIn('b'),
    await startIn(null),
    await startIn(null),
  ]).toEqual([false, true, false, false, false])
})
