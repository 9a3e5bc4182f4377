import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

setFlagsFromString('--expose-gc')
const collect: (options?: { type: 'minor' }) => void = runInNewContext('gc')

/** Forces a full garbage collection after the current event loop turn. */
export async function collectGarbage(): Promise<void> {
  // WeakRef targets stay alive until the end of the turn.
  await new Promise(setImmediate)
  collect()
}

/** Forces a collection of the young generation only. */
export function collectYoungGarbage(): void {
  collect({ type: 'minor' })
}
