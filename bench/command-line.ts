/** The built package's command, run as a person runs it. */
import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

/** `dist-dev/bench/` → the root of the checkout. */
export const root = fileURLToPath(new URL('../../', import.meta.url))
const program = fileURLToPath(new URL('../../dist/cli/main.js', import.meta.url))

/** Runs `raftmq ARGS` and returns its standard output. Rejects on a non-zero exit code. */
export async function runRaftmq(args: readonly string[]): Promise<string> {
  return (await promisify(execFile)(process.execPath, [program, ...args])).stdout
}

/** A number of a JSON document at a path of names; throws where there is none. */
export function numberAt(text: string, ...path: readonly string[]): number {
  let value: unknown = JSON.parse(text)
  for (const name of path) {
    value =
      typeof value === 'object' && value !== null
        ? new Map<string, unknown>(Object.entries(value)).get(name)
        : undefined
  }
  if (typeof value !== 'number') throw new Error(`no number at ${path.join('.')} of ${text.slice(0, 200)}`)
  return value
}
