import { describe, expect, test } from 'vitest'
import { StateMachine, type AppliedEntry } from '../../../../src/broker/foundation/replication/state-machine.ts'
import { encodeCommand } from '../../../../src/broker/foundation/metadata/command-codec.ts'
import { commandHandlers, defineCommands, listCommand } from '../../../../src/broker/foundation/common/commands.ts'
import { isCount } from '../../../../src/lib/guards.ts'
import type { ReplicatedTable } from '../../../../src/broker/foundation/common/ports.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

function entry(index: number, more: Partial<AppliedEntry> = {}): AppliedEntry {
  return {
    id: { index, term: 1 },
    timestampMs: index,
    command: undefined,
    recordCount: 0,
    frame: Buffer.alloc(0),
    ...more,
  }
}

const commands = defineCommands('t', { put: listCommand(isCount).returns<string>() })

function table(events: string[]): ReplicatedTable {
  return {
    name: 't',
    apply: commandHandlers(commands, {
      put: ([value]) => {
        events.push(`put ${value}`)
        return 'did put'
      },
    }),
    budget: { exempt: 'a test' },
    takeChanges: () => new Map(),
    rows: () => [],
    load: () => {},
  }
}

type Read = ConstructorParameters<typeof StateMachine>[0]['readEntries']

function machine(entries: readonly AppliedEntry[], tablesIndex = 0, read?: Read) {
  const events: string[] = []
  const clock = new ManualClock()
  const subject = new StateMachine(
    {
      readEntries: read ?? ((first, last) => entries.slice(first - 1, Math.min(last, first + 1))),
      tables: new Map([['t', table(events)]]),
      chargeTo: () => {},
      begin: () => {},
      dispatch: (one) => one.recordCount > 0 && events.push(`queues ${one.id.index}`),
      skipped: (one, skippedCommand) => events.push(`skipped ${one.id.index} ${skippedCommand.op}`),
      applied: (one, command, result) => events.push(`applied ${one.id.index} ${command?.op ?? ''} ${String(result)}`),
      batchApplied: (index) => events.push(`settled ${index}`),
      backpressure: () => undefined,
      fatal: (error) => events.push(`fatal ${error.message}`),
      clock,
    },
    { appliedIndex: 0, tablesIndex },
  )
  return { subject, events, clock }
}

const command = encodeCommand(commands.put(1))

describe('StateMachine', () => {
  test('stops immediately during a pending read, and ignores that read’s result', async () => {
    const reads: ((entries: readonly AppliedEntry[]) => void)[] = []
    const { subject, events, clock } = machine([], 0, () => new Promise((resolve) => reads.push(resolve)))
    subject.committed(2)
    clock.turn()
    subject.stop()
    subject.restart({ appliedIndex: 1, tablesIndex: 1 })
    reads[0]?.([entry(1)])
    reads[1]?.([entry(2)])
    await Promise.resolve()
    await Promise.resolve()
    expect(events).toEqual(['applied 2  undefined', 'settled 2'])
  })

  test('applies an entry’s command, then its records, then notifies, all at the end of the turn', () => {
    const { subject, events, clock } = machine([entry(1, { command, recordCount: 2 })])
    subject.committed(1)
    expect(events).toEqual([])
    clock.turn()
    expect(events).toEqual(['put 1', 'queues 1', 'applied 1 put did put', 'settled 1'])
  })

  test('yields to the event loop between batches and wakes callers waiting for an index', async () => {
    const { subject, events, clock } = machine([entry(1), entry(2), entry(3)])
    let woken = false
    const waiting = subject.whenApplied(3).then(() => {
      woken = true
    })
    subject.committed(3)
    clock.turn()
    expect(subject.appliedIndex).toBe(2)
    expect(woken).toBe(false)
    await waiting
    expect(events.filter((line) => line.startsWith('settled'))).toEqual(['settled 2', 'settled 3'])
    await expect(subject.whenApplied(2)).resolves.toBeUndefined()
  })

  test('skips commands covered by a snapshot, but still dispatches their records', () => {
    const { subject, events, clock } = machine([entry(1, { command, recordCount: 1 }), entry(2, { command })], 1)
    subject.committed(2)
    clock.turn()
    expect(events).toEqual([
      'skipped 1 put',
      'queues 1',
      'applied 1  undefined',
      'put 1',
      'applied 2 put did put',
      'settled 2',
    ])
  })

  test('treats an out-of-order entry as fatal', async () => {
    const { subject, events, clock } = machine([entry(2)])
    subject.committed(1)
    clock.turn()
    await Promise.resolve()
    await Promise.resolve()
    expect(events).toEqual([expect.stringContaining('fatal')])
  })
})
