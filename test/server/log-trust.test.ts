import { expect, test, vi } from 'vitest'
import { LogTrust } from '../../src/server/log-trust.ts'
import { silentLog } from '../../src/lib/log.ts'
import type { HardStateFields } from '../../src/store/directory/hard-state.ts'

function createLogTrust(trust: {
  readonly isSameBoot: boolean
  readonly isUntrusted: boolean
  readonly isBootKnown?: boolean
}) {
  const warn = vi.fn()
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
    isBootKnown: trust.isBootKnown ?? true,
    isLogUntrusted: () => trust.isUntrusted,
    endUnsynced() {
      steps.push('clears the trust file')
      return Promise.resolve()
    },
  }
  return { logTrust: new LogTrust({ trust: file, hardState, log: { ...silentLog, warn } }), steps, warn }
}

const MARK_UNTRUSTED = 'saves {"term":3,"vote":"n1","trusted":false}'

test.each([
  ['unwritten', true, [MARK_UNTRUSTED]],
  ['unwritten', false, []],
  ['corrupt', true, [MARK_UNTRUSTED]],
  ['corrupt', false, [MARK_UNTRUSTED]],
] as const)('a log tail that is %s (same boot: %s) results in the steps %j', async (...row) => {
  const [corruption, isSameBoot, saved] = row
  const { logTrust, steps } = createLogTrust({ isSameBoot, isUntrusted: false })
  await logTrust.onCorruptTail(corruption, 'the end of the log is corrupt')
  expect(steps).toEqual(saved)
})

test('the trust file is cleared only after the hard state is saved', async () => {
  const { logTrust, steps } = createLogTrust({ isSameBoot: false, isUntrusted: true })
  await logTrust.opened('unclean')
  expect(steps).toEqual([MARK_UNTRUSTED, 'clears the trust file'])
})

test.each([
  [true, ', and the machine has restarted:'],
  [false, ', and it is unknown whether the machine has restarted:'],
])('an untrusted log is explained by what the node knows of the boot (known: %s)', async (isBootKnown, reason) => {
  const { logTrust, warn } = createLogTrust({ isSameBoot: false, isUntrusted: true, isBootKnown })
  await logTrust.opened('unclean')
  expect(warn).toHaveBeenCalledExactlyOnceWith({}, expect.stringContaining(reason))
})
