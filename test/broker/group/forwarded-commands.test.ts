import { unpack } from 'msgpackr'
import { expect, test } from 'vitest'
import { isForwardable } from '../../../src/broker/group/forwardable-commands.ts'
import { forwardCommands } from '../../../src/broker/group/forwarded-commands.ts'
import { modeCommands } from '../../../src/broker/metadata/group-mode.ts'
import { lossCommands } from '../../../src/broker/metadata/losses.ts'

const rejected = (): Promise<never> => Promise.reject(new Error('not the leader'))

test('forwards a command in the oldest version that has its table, for a leader that is not upgraded yet', async () => {
  const sent: unknown[] = []
  const proposals = forwardCommands({
    local: { admissionError: () => undefined, records() {}, command: rejected, commandWithRecords: rejected },
    leadership: { isReady: false },
    locator: { current: () => ({ id: 'n1', term: 1 }) },
    peers: {
      handle() {},
      sendRequest(_peer, { payload = [] }) {
        sent.push(...payload.map((bytes): unknown => unpack(bytes)))
        return Promise.resolve({ meta: undefined, payload: Buffer.alloc(0) })
      },
    },
    ownId: 'n0',
    timeoutMs: 1,
  })
  await proposals.command({ table: 'consumerOffsets', op: 'commit', args: [[]] })
  expect(sent).toEqual([[1, 'consumerOffsets', 'commit', [[]]]])
})

test('forwards well-formed mode changes and loss reports from followers', () => {
  const report = { node: 'n0', messages: 1, bytes: 2 }
  for (const command of [
    modeCommands.set({ flush: 'async' }),
    lossCommands.seen(1, report),
    lossCommands.seen(1, { ...report, corruptBytes: 3 }),
  ]) {
    expect(isForwardable(command)).toBe(true)
    expect(isForwardable({ ...command, args: command.args.with(0, 'other') })).toBe(false)
  }
})
