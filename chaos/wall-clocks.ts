/**
 * Wall clocks of the nodes' processes, set wrong by libfaketime: all that runs in a process sees the same wrong time, native
 * code too. How wrong it is stands in a file beside the node's store, which the library reads at every look.
 */
import { existsSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { NodePlan } from '../src/cluster/cluster-plan.ts'

const FOLDERS = ['/usr/lib', '/usr/lib64']

function findLibrary(): string | undefined {
  const places = FOLDERS.filter((folder) => existsSync(folder)).flatMap((folder) => [
    folder,
    ...readdirSync(folder).map((name) => join(folder, name)),
  ])
  return places.map((place) => join(place, 'faketime/libfaketimeMT.so.1')).find((path) => existsSync(path))
}

const library = findLibrary()

/** Why no clock can be set wrong here, or undefined. */
export function whyNoWrongClocks(): string | undefined {
  return library === undefined ? 'libfaketime is not installed (Debian: apt-get install libfaketime)' : undefined
}

const fileOf = ({ dir }: NodePlan): string => join(dir, 'wall-clock')

/** For the process of a node; until its clock is set it is right. Monotonic clocks are, always. */
export function wallClockEnvironment(plan: NodePlan): Readonly<Record<string, string>> {
  return {
    LD_PRELOAD: library ?? '',
    FAKETIME_TIMESTAMP_FILE: fileOf(plan),
    FAKETIME_NO_CACHE: '1',
    FAKETIME_DONT_FAKE_MONOTONIC: '1',
  }
}

export function setWallClock(plan: NodePlan, wrongBySeconds: number): void {
  writeFileSync(fileOf(plan), `${wrongBySeconds < 0 ? '' : '+'}${wrongBySeconds}\n`)
}
