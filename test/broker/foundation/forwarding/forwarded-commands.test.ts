import { expect, test } from 'vitest'
import { isForwardable } from '../../../../src/broker/foundation/forwarding/forwardable-commands.ts'
import { modeCommands } from '../../../../src/broker/foundation/metadata/group-mode.ts'
import { lossCommands } from '../../../../src/broker/foundation/metadata/losses.ts'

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
