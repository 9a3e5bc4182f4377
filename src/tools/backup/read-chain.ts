/** Reads the objects of a chain, and verifies that they are what their keys say and belong to one history. */
import { createHash } from 'node:crypto'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import { frameCrc, frameIndex, frameTimestampMs } from '../../message/entry-frame.ts'
import type { ObjectStore } from '../../object-store/object-store.ts'
import {
  type BackupHeader,
  BackupReader,
  type BackupSink,
  DISCARD,
  type OnProgress,
  type ReadBackup,
} from './backup-file.ts'
import { type Chain, type ChainObject, gapsOf, isSnapshot, latestBackup, type RestorePlan } from './chain.ts'
import type { Passphrase } from './encryption.ts'
import { damaged } from './errors.ts'

export interface ChainAccess {
  readonly store: ObjectStore
  readonly passphrase: Passphrase | undefined
  readonly signal?: AbortSignal | undefined
}

const KEY_FIELDS = ['broker', 'chain', 'createdMs', 'commitIndex', 'startIndex', 'index'] as const

export const bytesOf = (objects: readonly ChainObject[]): number => objects.reduce((sum, { bytes }) => sum + bytes, 0)

/** Whether an error is about one object, rather than about the store. */
export const isObjectDamage = (error: unknown): boolean =>
  ['BACKUP_DAMAGED', 'OBJECT_NOT_FOUND'].includes(errorCode(error) ?? '')

/** Reads the header. Rejects with `BACKUP_*` or `OBJECT_*`. */
export async function openObject(
  { store, passphrase, signal }: ChainAccess,
  object: ChainObject,
  onRead?: (bytes: number) => void,
): Promise<[BackupReader, BackupHeader]> {
  const name = `${store.url}/${object.key}`
  const readAt = async (position: number, length: number): Promise<Buffer> => {
    const bytes = await store.get(object.key, { range: { position, length }, signal })
    onRead?.(length)
    return bytes
  }
  const [reader, header] = await BackupReader.open({ name, size: object.bytes, passphrase, readAt })
  if (KEY_FIELDS.some((field) => header[field] !== object[field]) || header.snapshotBytes > 0 !== isSnapshot(object)) {
    throw damaged(name, 'it was renamed, or copied from another chain')
  }
  return [reader, header]
}

/**
 * Reads some objects of a chain. The checksum of a frame covers that of the one before it, so objects have the same
 * history if they agree on the entries at which any of them starts or ends.
 */
export class ChainReader {
  readonly #access: ChainAccess
  readonly #crcs: Map<number, number | undefined>
  readonly #onRead: (bytes: number) => void

  constructor(access: ChainAccess, objects: readonly ChainObject[], onProgress: OnProgress | undefined) {
    this.#access = access
    this.#crcs = new Map(
      objects.flatMap(({ startIndex, index }) => [startIndex, index]).map((index) => [index, undefined]),
    )
    const totalBytes = bytesOf(objects)
    let doneBytes = 0
    this.#onRead = (bytes) => {
      doneBytes += bytes
      onProgress?.(doneBytes, totalBytes)
    }
  }

  /** Reads the whole object. Rejects with `BACKUP_*` or `OBJECT_*`. */
  async read(object: ChainObject, sink = DISCARD): Promise<BackupHeader & { readonly checksum: string }> {
    const [reader, header] = await openObject(this.#access, object, this.#onRead)
    this.#compare(object, header.startIndex, header.startCrc)
    if (isSnapshot(object)) await sink.snapshot(header, reader.snapshot(header))
    for await (const frames of reader.frames(header)) {
      for (const frame of frames) this.#compare(object, frameIndex(frame, 0), frameCrc(frame, 0))
      await sink.frames(frames)
    }
    this.#compare(object, header.index, header.crc)
    return { ...header, checksum: reader.checksum }
  }

  #compare({ key }: ChainObject, index: number, crc: number): void {
    if (!this.#crcs.has(index)) return
    if ((this.#crcs.get(index) ?? crc) !== crc) {
      throw damaged(`${this.#access.store.url}/${key}`, `its entry ${index} differs from that of the objects before it`)
    }
    this.#crcs.set(index, crc)
  }
}

/** Reads every object, and resolves with what is wrong. Rejects if the store fails. */
export async function verifyChain(
  access: ChainAccess,
  chain: Chain,
  onProgress?: OnProgress,
  onHeader?: (header: BackupHeader) => void,
): Promise<string[]> {
  const problems = gapsOf(chain)
  const reader = new ChainReader(access, chain.objects, onProgress)
  for (const object of chain.objects) {
    try {
      const header = await reader.read(object)
      onHeader?.(header)
    } catch (error) {
      if (errorCode(error) === 'BACKUP_PASSPHRASE') return [...problems, errorMessage(error)]
      if (!isObjectDamage(error)) throw error
      problems.push(errorMessage(error))
    }
  }
  return problems
}

/**
 * Reads the backups that take the place of `deleted` among the chains of one group: what remains of its chains, and the
 * latest complete one. Resolves with what is wrong.
 */
export async function verifySuccessors(
  access: ChainAccess,
  chains: readonly Chain[],
  deleted: readonly ChainObject[],
  progress?: () => OnProgress,
): Promise<string[]> {
  if (deleted.length === 0) return []
  const keys = new Set(deleted.map(({ key }) => key))
  const latest = latestBackup(chains)?.latest.chain
  const problems: string[] = []
  for (const chain of chains) {
    const objects = chain.objects.filter(({ key }) => !keys.has(key))
    const isSuccessor = objects.length < chain.objects.length || chain.name === latest
    if (objects.length === 0 || !isSuccessor) continue
    for (const problem of await verifyChain(access, { ...chain, objects }, progress?.())) {
      problems.push(`${chain.broker}, chain ${chain.name}: ${problem}`)
    }
  }
  return problems
}

/** Reads the snapshot and the log of a plan, up to the first entry that was stored after its time. */
export function readPlan(access: ChainAccess, { timeMs, snapshot, logs, minIndex, maxIndex }: RestorePlan): ReadBackup {
  return async (sink, onProgress) => {
    const reader = new ChainReader(access, [snapshot, ...logs], onProgress)
    const { broker, chain, startIndex, startCrc, ...base } = await reader.read(snapshot, sink)
    let index = startIndex
    let crc = startCrc
    let featureLevel = base.featureLevel
    let lastIndex = maxIndex
    const frames: BackupSink['frames'] = (all) => {
      const wanted: Buffer[] = []
      for (const frame of all) {
        if (frameIndex(frame, 0) <= index) continue
        if (index >= minIndex && frameTimestampMs(frame, 0) > timeMs) lastIndex = index
        if (index === lastIndex) break
        index++
        crc = frameCrc(frame, 0)
        wanted.push(frame)
      }
      return sink.frames(wanted)
    }
    let { externalMessages, externalStore } = base
    for (const log of logs) {
      if (index === lastIndex) break
      const header = await reader.read(log, { ...DISCARD, frames })
      featureLevel = Math.max(featureLevel, header.featureLevel)
      ;({ externalMessages, externalStore } = header)
    }
    // This checksum does not depend on which of several overlapping logs were read.
    const checksum = createHash('sha256').update(`${base.checksum} ${index} ${crc}`).digest('hex')
    return {
      broker,
      chain,
      createdMs: timeMs,
      featureLevel,
      startIndex,
      index,
      checksum,
      externalMessages,
      externalStore,
    }
  }
}
