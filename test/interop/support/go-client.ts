import { execFile } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { cacheDirectory, checkout } from '../../../testkit/paths.ts'

const run = promisify(execFile)
const sources = join(checkout, 'test/interop/go')
const isWindows = process.platform === 'win32'

/** The reason why the Go client cannot run on this machine, or undefined. */
export async function goSkipReason(): Promise<string | undefined> {
  return run('go', ['version']).then(
    () => undefined,
    () => 'go is not installed',
  )
}

/** Compiles test/interop/go. The binary is cached until a source changes. */
async function goProgram(): Promise<string> {
  const hash = createHash('sha256')
  for (const name of ['go.mod', 'go.sum', 'main.go']) hash.update(readFileSync(join(sources, name)))
  const program = join(cacheDirectory(`go-${hash.digest('hex').slice(0, 12)}`), isWindows ? 'client.exe' : 'client')
  if (existsSync(program)) return program
  // go.sum pins every dependency.
  await run('go', ['build', '-mod=readonly', '-o', program, '.'], { cwd: sources, maxBuffer: 16 << 20 })
  return program
}

/** Runs the Go client and resolves with its last output line. Rejects on failure or timeout. */
export async function runGoClient(...rest: string[]): Promise<string> {
  const { stdout } = await run(await goProgram(), rest, { timeout: 150_000, maxBuffer: 16 << 20 })
  return stdout.trim().split('\n').at(-1) ?? ''
}
