/**
 * Reading where a medium fails here and there. What it does not give back counts as rotted: whoever reads finds that by a checksum,
 * and one bad sector takes nothing from its neighbours.
 */
import { errorCode } from '../../lib/errors.ts'
import type { ReadableFile } from './file-system.ts'

/** What systems read at once: a bad sector fails all of it. */
const PAGE_BYTES = 4096
/** Stands for what is not given. No zeros: those are what nobody ever wrote. */
const NOT_GIVEN = 0xff

/** `file`, read on where a read fails with EIO. */
export function givenBy(file: ReadableFile): ReadableFile {
  return {
    async pread(target, position) {
      const got = await given(file, target, position)
      return got ?? byPage(file, target, position)
    },
  }
}

async function byPage(file: ReadableFile, target: Uint8Array, position: number): Promise<number> {
  for (let done = 0; done < target.length; ) {
    const length = Math.min(target.length - done, PAGE_BYTES - ((position + done) % PAGE_BYTES))
    const page = target.subarray(done, done + length)
    const got = await given(file, page, position + done)
    if (got === undefined) page.fill(NOT_GIVEN)
    done += got ?? length
    if (got !== undefined && got < length) return done
  }
  return target.length
}

/** Undefined: the medium does not give all of it. */
async function given(file: ReadableFile, target: Uint8Array, position: number): Promise<number | undefined> {
  try {
    return await file.pread(target, position)
  } catch (error) {
    if (errorCode(error) !== 'EIO') throw error
    return undefined
  }
}
