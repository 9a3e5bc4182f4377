/**
 * Replaces missing objects from the log. Which messages a missing pack held is unknown, so a whole range of the log is
 * uploaded again, and the new packs replace that range in all trees. The replacement is a single change of the
 * manifest, so no message is without an object at any time.
 */
import { brokerError } from '../../foundation/common/errors.ts'
import { catalogOf } from './catalog.ts'
import { CHILDREN_MAX, type ObjectRef } from './objects.ts'
import { rewritePack } from './pruner.ts'
import { isDamagedObject } from './remote.ts'
import type { Session } from './session.ts'
import { childrenOf, directoryOf, type Read } from './tree.ts'
import { stepBytes, type UploaderDeps, writePacks } from './uploader.ts'

/**
 * Uploads again the last part of the log range that the `missing` objects held, at most `stepBytes`. Resolves with what
 * remains to be repaired. A part before the log start cannot be repaired. The missing object stays in the manifest for
 * that part, so that consumers stop there instead of skipping messages.
 */
export async function repairStep(
  deps: UploaderDeps,
  session: Session,
  missing: readonly ObjectRef[],
): Promise<ObjectRef[]> {
  const { remote, logStart } = deps
  const end = missing.reduce((highest, { to }) => Math.max(highest, to), 0)
  const first = missing.reduce(
    (lowest, { from, to }) => (to > end - stepBytes(deps) ? Math.min(lowest, from) : lowest),
    end,
  )
  const start = Math.max(first, end - stepBytes(deps), logStart.offset)
  if (start >= end) return []
  const missingKeys = new Set(missing.map(({ key }) => key))
  const read: Read = (...range) => remote.read(...range).catch(() => remote.read(...range))

  /** The objects with those messages of `refs` that lie in `[from, to)`. */
  async function slice(refs: readonly ObjectRef[], from: number, to: number): Promise<ObjectRef[]> {
    const sliced: ObjectRef[] = []
    for (const ref of refs) {
      if (ref.from >= from && ref.to <= to) sliced.push(ref)
      else if (ref.from < to && ref.to > from) {
        const parts = await cut(ref, from, to).catch((error: unknown) => {
          if (!isDamagedObject(error) || !missingKeys.has(ref.key) || to !== start) throw error
          return [{ ...ref, to }]
        })
        sliced.push(...parts)
      }
    }
    return sliced
  }

  async function cut(ref: ObjectRef, from: number, to: number): Promise<ObjectRef[]> {
    if (ref.level === 0) {
      const pack = await rewritePack(read, session, ref, { entries: await directoryOf(read, ref), from, to })
      return pack === undefined ? [] : [pack]
    }
    const children = await slice(await childrenOf(read, ref), from, to)
    if (children.length <= 1 || children.length > CHILDREN_MAX) return children
    try {
      return [await session.write(await catalogOf(read, children, session.spend))]
    } catch (error) {
      // A catalog cannot be built if one of its children is missing, so the children are returned without one.
      if (!isDamagedObject(error)) throw error
      return children
    }
  }

  const includes = (uploadedOffset: number, offset: number): boolean =>
    offset >= start && offset < Math.min(end, uploadedOffset)
  const { packs } = await writePacks(deps, session, { start, end, includes })
  if (logStart.offset > start) {
    throw brokerError('BROKER_BUSY', `offset ${start} of the log was deleted during the upload`)
  }
  const { roots } = session.manifest
  const by = [...(await slice(roots, 0, start)), ...packs, ...(await slice(roots, end, Infinity))]
  await remote.confirm()
  await session.commit({ replace: { at: 0, count: roots.length, by } })
  return missing.flatMap((ref) => (ref.from < start ? { ...ref, to: Math.min(ref.to, start) } : []))
}
