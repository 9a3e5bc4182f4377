import { expect, test, vi } from 'vitest'
import { LogTrust } from '../../src/server/log-trust.ts'
import { silentLog } from '../../src/lib/log.ts'
import type { HardStateFields } from '../../src/store/directory/hard-state.ts'

function createLogTrust(trust: {
  readonly isSameBoot: boolean
  readonly isUntrusted: boolean
  readonly isBootKnown?: boolean
  readonly before?: HardStateFields
}) {
  const warn = vi.fn()
  const steps: string[] = []
  const hardState = {
    value: { term: 3, vote: 'n1', trusted: true, ...trust.before },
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
const MARK_POWER_LOSS = 'saves {"term":3,"vote":"n1","trusted":false,"keptDurable":true}'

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
  expect(steps).toEqual([MARK_POWER_LOSS, 'clears the trust file'])
})

test('damage is remembered, whether it comes before or after a power loss', async () => {
  const boot = { isSameBoot: false, isUntrusted: true }
  const damaged = createLogTrust({ ...boot, before: { trusted: false } })
  await damaged.logTrust.opened('unclean')
  const unpowered = createLogTrust({ ...boot, before: { trusted: false, keptDurable: true } })
  await unpowered.logTrust.opened('unclean')
  await unpowered.logTrust.onCorruptTail('corrupt', 'the end of the log is corrupt')
  expect([damaged.steps[0], unpowered.steps[0], unpowered.steps[2]]).toEqual([
    MARK_UNTRUSTED,
    MARK_POWER_LOSS,
    MARK_UNTRUSTED,
  ])
})

test.each([
  [true, ', and the machine has restarted:'],
  [false, ', and it is unknown whether the machine has restarted:'],
])('an untrusted log is explained by what the node knows of the boot (known: %s)', async (isBootKnown, reason) => {
  const { logTrust, warn } = createLogTrust({ isSameBoot: false, isUntrusted: true, isBootKnown })
  await logTrust.opened('unclean')
  expect(warn).toHaveBeenCalledExactlyOnceWith({}, expect.stringContaining(reason))
})
