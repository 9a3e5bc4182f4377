// Prepares a clone for the scripts in bin/. A tutorial starts several of them at once, so they take turns.
import { existsSync, mkdirSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { build, install, main, root } from './steps.mjs'

const USAGE = 'node scripts/build-clone.mjs: installs dependencies and builds dist/ if necessary, one process at a time'
/** A directory with one file, named after the process that holds the lock. */
const LOCK = join(root, '.dist-lock')

await main(async () => {
  const isBuilt = ['dist/cli/main.js', 'node_modules'].every((path) => existsSync(join(root, path)))
  // Without development dependencies (npm ci --omit=dev), keep the existing build.
  if (isBuilt && !existsSync(LOCK) && !existsSync(join(root, 'node_modules/typescript'))) return
  try {
    await lock()
  } catch (error) {
    // The clone belongs to another user or is read-only.
    if (isBuilt) return
    throw error
  }
  try {
    await install()
    await build()
  } finally {
    // Renaming releases the lock in one step, so that the removal cannot hit the next holder's.
    renameSync(LOCK, `${LOCK}-${process.pid}`)
    rmSync(`${LOCK}-${process.pid}`, { recursive: true })
  }
}, USAGE)

async function lock() {
  const own = `${LOCK}-${process.pid}`
  mkdirSync(own, { recursive: true })
  writeFileSync(join(own, String(process.pid)), '')
  for (;;) {
    try {
      // A rename replaces an empty directory, but not one with a file.
      return renameSync(own, LOCK)
    } catch (error) {
      if (error.code !== 'ENOTEMPTY' && error.code !== 'EEXIST') throw error
    }
    for (const pid of holders()) if (!isRunning(Number(pid))) rmSync(join(LOCK, pid), { force: true })
    await sleep(100)
  }
}

function holders() {
  try {
    return readdirSync(LOCK)
  } catch {
    return []
  }
}

function isRunning(pid) {
  try {
    return process.kill(pid, 0)
  } catch (error) {
    return error.code === 'EPERM'
  }
}
