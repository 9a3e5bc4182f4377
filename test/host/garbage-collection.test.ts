import { execFileSync } from 'node:child_process'
import { describe, expect, test } from 'vitest'
import { collectAsANodeDeps } from '../../src/host/garbage-collection.ts'

const flagsSetFor = (nodeArguments: readonly string[]): string[] => {
  const set: string[] = []
  collectAsANodeDeps(nodeArguments, (flag) => set.push(flag))
  return set
}

const SELDOM = '--heap-growing-percent=100'
const BORN_YOUNG = '--no-allocation-site-pretenuring'

describe('the garbage collector of a node', () => {
  test('marks all only once the old generation has doubled, into which nothing is born', () => {
    expect(flagsSetFor(['--enable-source-maps'])).toEqual([SELDOM, BORN_YOUNG])
  })

  test('is left to whoever started Node with a flag of V8 for it', () => {
    expect(flagsSetFor(['--heap-growing-percent=50'])).toEqual([BORN_YOUNG])
    expect(flagsSetFor(['--initial-old-space-size=64'])).toEqual([BORN_YOUNG])
    expect(flagsSetFor(['--allocation_site_pretenuring'])).toEqual([SELDOM])
  })

  test('is governed by flags that V8 knows', () => {
    const said = execFileSync(process.execPath, ['--v8-options'], { encoding: 'utf8' })
    for (const flag of flagsSetFor([])) expect(said).toContain(flag.replace(/^--no-/, '--').split('=')[0])
  })
})
