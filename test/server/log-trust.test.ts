import { expect, test } from 'vitest'
import { LogTrust } from '../../src/server/log-trust.ts'
import { silentLog } from '../../src/lib/log.ts'
import type { HardStateFields } from '../../src/store/directory/hard-state.ts'

function remembered(trust: { readonly isSameBoot: boolean; readonly isInDoubt: boolean }): {
  logTrust: LogTrust
  steps: string[]
} {
  const steps: string[] = []
  const hardState = {
    value: { term: 3, vote: 'n1', trusted: true },
    async save(value: HardStateFields) {
      // The save completes only when the promise resolves.
      await Promise.resolve()
      steps.push(`saves ${JSON.stringify(value)}`)
    },
  }
  const file = {
    isSameBoot: trust.isSameBoot,
    isInDoubt: () => trust.isInDoubt,
    endUnsynced() {
      steps.push('clears the trust file')
      return Promise.resolve()
    },
  }
  return { logTrust: new LogTrust({ trust: file, hardState, log: silentLog }), steps }
}

const DOUBT = 'saves {"term":3,"vote":"n1","trusted":false}'

test.each([
  ['unwritten', true, [DOUBT]],
  ['unwritten', false, []],
  ['corrupt', true, [DOUBT]],
  ['corrupt', false, [DOUBT]],
] as const)('a log tail that is %s (same boot: %s) results in the steps %j', async (...row) => {
  const [damage, isSameBoot, saved] = row
  const { logTrust, steps } = remembered({ isSameBoot, isInDoubt: false })
  await logTrust.tailIsDamaged(damage)
  expect(steps).toEqual(saved)
})

test('the trust file is cleared only after the hard state is saved', async () => {
  const { logTrust, steps } = remembered({ isSameBoot: false, isInDoubt: true })
  await logTrust.opened('unclean')
  expect(steps).toEqual([DOUBT, 'clears the trust file'])
})
