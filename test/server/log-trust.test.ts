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
      // It is saved once that resolves, not when it is asked for.
      await Promise.resolve()
      steps.push(`saves ${JSON.stringify(value)}`)
    },
  }
  const file = {
    isSameBoot: trust.isSameBoot,
    isInDoubt: () => trust.isInDoubt,
    endUnsynced() {
      steps.push('forgets')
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
] as const)(
  'an end of the log that is %s, in the same boot of the machine %s, puts it in doubt: %j',
  async (...row) => {
    const [damage, isSameBoot, saved] = row
    const { logTrust, steps } = remembered({ isSameBoot, isInDoubt: false })
    await logTrust.tailIsDamaged(damage)
    expect(steps).toEqual(saved)
  },
)

test('the trust file forgets only what the hard state remembers', async () => {
  const { logTrust, steps } = remembered({ isSameBoot: false, isInDoubt: true })
  await logTrust.opened('unclean')
  expect(steps).toEqual([DOUBT, 'forgets'])
})
