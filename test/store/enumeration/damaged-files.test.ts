/**
 * Cuts the power whenever a history has made a new promise, and then removes, empties, shortens or reverts each file in
 * turn. The node must have everything, or know that it may not, or refuse to start and name the file.
 */
import { basename } from 'node:path'
import { expect, test } from 'vitest'
import { errorCode } from '../../../src/lib/errors.ts'
import { SlotFile } from '../../../src/store/fs/slot-file.ts'
import { isDamage } from '../../../src/store/index.ts'
import type { Machine } from '../../server/machine.ts'
import type { Follower, Promises } from './follower.ts'
import { HISTORIES, journaling, joined } from './histories.ts'
import { fingerprintOf, missingIn, type Restart, restart, wrongIn } from './restart.ts'
import { runHistory } from './run-history.ts'

interface Damage {
  readonly path: string
  readonly kind: 'missing' | 'empty' | 'shortened' | 'older'
  readonly content: Buffer | undefined
}

/** The durable contents that each file has had, oldest first. */
class Versions {
  readonly #byPath = new Map<string, Buffer[]>()

  add({ disk }: Machine): void {
    for (const path of disk.paths()) {
      const versions = this.#byPath.getOrInsert(path, [])
      if (!versions.some((version) => version.equals(disk.inode(path).bytes))) versions.push(disk.content(path))
    }
  }

  /** A file that has been deleted can come back too. */
  *damagesOf({ disk }: Machine): Generator<Damage> {
    for (const [path, versions] of this.#byPath) {
      const current = disk.volume.names.get(path)?.bytes
      const older = versions.filter((version) => current?.equals(version) !== true)
      // A segment or a journal has a version for each flush.
      for (const content of older.filter((_, at) => at % 8 === 0 || at >= older.length - 8)) {
        yield { path, kind: 'older', content }
      }
      if (current === undefined) continue
      yield { path, kind: 'missing', content: undefined }
      yield { path, kind: 'empty', content: Buffer.alloc(0) }
      for (const length of new Set([current.length - 1, current.length - 4_096, current.length >> 1])) {
        if (length > 0) yield { path, kind: 'shortened', content: current.subarray(0, length) }
      }
    }
  }
}

function afterPowerLoss({ machine }: Follower): Machine {
  const copy = machine.copy()
  copy.losePower()
  return copy
}

/**
 * The last entry that a node must not lose unnoticed. A flush is one durable write to one file, until the sync mark
 * follows it. If that write is undone, the disk is the same as after a power loss during the flush, after which the
 * node must be trusted. The last test shows this.
 */
async function lastDetectable({ path, kind }: Damage, { disk }: Machine): Promise<number> {
  const lastSegment = disk.paths().findLast((other) => /\d{20}$/.test(other))
  if (path !== lastSegment && (path !== `${lastSegment}.journal` || kind !== 'older')) return Infinity
  return Number(/"at":\[\d+,(\d+)/.exec(String(await SlotFile.peek(disk, '/store/sync-mark')))?.[1])
}

function faultOf(found: Restart, promises: Promises, { path }: Damage, lastIndex: number): string | undefined {
  if (found === 'needsRepair') return undefined
  if (!(found instanceof Error)) {
    return wrongIn(found, promises) ?? (found.isTrusted ? missingIn(found, promises, lastIndex) : undefined)
  }
  const isNamed = found.message.split(/[\s/,]/).includes(basename(path))
  // A log without any file may be on a disk that is not mounted, so the node does not resync by itself.
  return isNamed && (isDamage(found) || errorCode(found) === 'STORE_LOG_MISSING') ? undefined : found.message
}

test.each(Object.entries(HISTORIES))('no damaged file goes unnoticed after a power loss in %s', async (_, history) => {
  const versions = new Versions()
  const losses: { readonly machine: Machine; readonly promises: Promises; readonly damages: Damage[] }[] = []
  const onPreparing = (node: Follower): void => versions.add(afterPowerLoss(node))
  const add = (node: Follower): void => {
    const machine = afterPowerLoss(node)
    losses.push({ machine, promises: node.promises, damages: [...versions.damagesOf(machine)] })
  }
  const { node: last } = await runHistory(history, {
    onPreparing,
    onStep(node) {
      onPreparing(node)
      const before = losses.at(-1)?.promises
      const { acknowledgedIndex, term } = node.promises
      if (acknowledgedIndex > 0 && (acknowledgedIndex !== before?.acknowledgedIndex || term !== before.term)) add(node)
    },
  })
  add(last)
  const faults = new Map<string, string>()
  for (const { machine, promises, damages } of losses) {
    for (const damage of damages) {
      const damaged = machine.copy()
      damaged.disk.volume.setFile(damage.path, damage.content)
      const fault = faultOf(await restart(damaged), promises, damage, await lastDetectable(damage, machine))
      const what = `${damage.path} is ${damage.kind}`
      if (fault !== undefined) faults.getOrInsert(what, `after entry ${promises.acknowledgedIndex}: ${fault}`)
    }
  }
  expect(losses.length).toBeGreaterThan(1)
  expect(Object.fromEntries(faults)).toEqual({})
})

test.each([
  { file: 'segment', prepare: joined },
  { file: 'journal', prepare: journaling },
])('a $file without its newest flush looks like a power loss during that flush', async ({ prepare }) => {
  const fingerprints: string[] = []
  const run = async (node: Follower): Promise<void> => {
    await node.rest()
    const during = afterPowerLoss(node)
    await node.receive(10)
    const undone = afterPowerLoss(node)
    const path = undone.disk.paths().findLast((other) => /\d{20}(?:\.journal)?$/.test(other)) ?? ''
    fingerprints.push(fingerprintOf(during), fingerprintOf(undone))
    undone.disk.put(path, during.disk.content(path))
    fingerprints.push(fingerprintOf(undone))
  }
  await runHistory({ prepare, run }, {})
  const [during, acknowledged, undone] = fingerprints
  expect(acknowledged).not.toBe(during)
  expect(undone).toBe(during)
})
