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

describe('garbage collector tuning', () => {
  test('lets the old generation double and disables pretenuring', () => {
    expect(flagsSetFor(['--enable-source-maps'])).toEqual([SELDOM, BORN_YOUNG])
  })

  test('does not override user-supplied V8 flags', () => {
    expect(flagsSetFor(['--heap-growing-percent=50'])).toEqual([BORN_YOUNG])
    expect(flagsSetFor(['--initial-old-space-size=64'])).toEqual([BORN_YOUNG])
    expect(flagsSetFor(['--allocation_site_pretenuring'])).toEqual([SELDOM])
  })

  test('uses only flags that V8 supports', () => {
    const said = execFileSync(process.execPath, ['--v8-options'], { encoding: 'utf8' })
    for (const flag of flagsSetFor([])) expect(said).toContain(flag.replace(/^--no-/, '--').split('=')[0])
  })
})
