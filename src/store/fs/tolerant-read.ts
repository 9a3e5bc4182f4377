/**
 * Reads past bad sectors. Unreadable pages are replaced with filler, so that checksums report them as corrupt while the
 * neighbouring data stays readable.
 */
import { errorCode } from '../../lib/errors.ts'
import type { ReadableFile } from './file-system.ts'

/** The kernel's read unit: one bad sector fails the whole page. */
const PAGE_BYTES = 4096
/** Filler for unreadable pages. Not zero, which would look like unwritten space. */
const NOT_GIVEN = 0xff

/** Wraps `file` so that reads continue past EIO. */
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

/** Returns undefined on EIO. */
async function given(file: ReadableFile, target: Uint8Array, position: number): Promise<number | undefined> {
  try {
    return await file.pread(target, position)
  } catch (error) {
    if (errorCode(error) !== 'EIO') throw error
    return undefined
  }
}
