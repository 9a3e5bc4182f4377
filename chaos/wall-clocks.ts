/**
 * Skews the wall clocks of node processes with libfaketime, which also affects native code. The offset is in a file
 * next to the node's store, which the library reads on every call.
 */
import { existsSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { NodePlan } from '../src/local-cluster/cluster-plan.ts'

const DIRECTORIES = ['/usr/lib', '/usr/lib64']

function findLibrary(): string | undefined {
  const directories = DIRECTORIES.filter((directory) => existsSync(directory)).flatMap((directory) => [
    directory,
    ...readdirSync(directory).map((name) => join(directory, name)),
  ])
  return directories.map((directory) => join(directory, 'faketime/libfaketimeMT.so.1')).find((path) => existsSync(path))
}

const library = findLibrary()

/** The reason why clocks cannot be skewed on this machine, or undefined. */
export function clockSkewSkipReason(): string | undefined {
  return library === undefined ? 'libfaketime is not installed (Debian: apt-get install libfaketime)' : undefined
}

const fileOf = ({ dir }: NodePlan): string => join(dir, 'wall-clock')

/**
 * The environment for a node's process. The clock is correct until `setWallClock` is called; monotonic clocks are never
 * affected.
 */
export function wallClockEnvironment(plan: NodePlan): Readonly<Record<string, string>> {
  return {
    LD_PRELOAD: library ?? '',
    FAKETIME_TIMESTAMP_FILE: fileOf(plan),
    FAKETIME_NO_CACHE: '1',
    FAKETIME_DONT_FAKE_MONOTONIC: '1',
  }
}

export function setWallClock(plan: NodePlan, offsetSeconds: number): void {
  writeFileSync(fileOf(plan), `${offsetSeconds < 0 ? '' : '+'}${offsetSeconds}\n`)
}
