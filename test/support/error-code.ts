import { errorCode } from '../../src/lib/errors.ts'

/** Returned for errors without a code. */
const FOREIGN = 'no error code'

/** The code of the error that `run` throws, or undefined if it does not throw. */
export function thrown(run: () => unknown): string | undefined {
  try {
    run()
    return undefined
  } catch (error) {
    return errorCode(error) ?? FOREIGN
  }
}

/** The asynchronous counterpart of `thrown`. */
export async function codeOf(work: Promise<unknown> | undefined | (() => unknown)): Promise<string | undefined> {
  try {
    await (typeof work === 'function' ? work() : work)
    return undefined
  } catch (error) {
    return errorCode(error) ?? FOREIGN
  }
}
