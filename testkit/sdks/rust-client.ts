import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { cacheDirectory, checkout } from '../paths.ts'

const run = promisify(execFile)

/** The reason why the Rust SDK cannot run on this machine, or undefined. */
export async function rustSkipReason(): Promise<string | undefined> {
  return run('cargo', ['--version']).then(
    () => undefined,
    () => 'cargo is not installed',
  )
}

/** Compiles test/interop/rust into the cache, and returns the binary. Cargo.lock pins every dependency. */
export async function rustProgram(): Promise<string> {
  const target = cacheDirectory('rust')
  await run('cargo', ['build', '--quiet', '--locked', '--target-dir', target], {
    cwd: join(checkout, 'test/interop/rust'),
    maxBuffer: 16 << 20,
  })
  return join(target, 'debug', process.platform === 'win32' ? 'driver.exe' : 'driver')
}
