import { describe, expect, test } from 'vitest'
import { LATEST_LEVEL } from '../../../../src/domain/feature-levels.ts'
import { requiresSyncFlush, changesFlush } from '../../../../src/broker/foundation/replication/flush-changes.ts'
import { GroupMode, modeCommands } from '../../../../src/broker/foundation/metadata/group-mode.ts'
import { ModeSwitch } from '../../../../src/broker/foundation/group/mode-switch.ts'
import { trusted } from '../../../../src/broker/foundation/common/commands.ts'
import type { Command } from '../../../../src/broker/foundation/common/ports.ts'
import { lossCommands } from '../../../../src/broker/foundation/metadata/losses.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import type { Log } from '../../../../src/lib/log.ts'

function apply(table: GroupMode, { op, args }: Command): void {
  table.apply(op, args)
}

describe('GroupMode', () => {
  test('is initialized once and ignores later initial values', () => {
    const table = new GroupMode()
    expect(table.current).toBeUndefined()
    apply(table, modeCommands.initialize({ flush: 'async', replication: 'sync' }))
    apply(table, modeCommands.initialize({ flush: 'sync', replication: 'async' }))
    expect(table.current).toEqual({ flush: 'async', replication: 'sync' })
  })

  test('keeps the values that a change omits', () => {
    const table = new GroupMode()
    apply(table, modeCommands.initialize({ flush: 'async', replication: 'sync' }))
    apply(table, modeCommands.set({ replication: 'async' }))
    expect(table.current).toEqual({ flush: 'async', replication: 'async' })
    apply(table, modeCommands.set({ flush: 'sync' }))
    expect(table.current).toEqual({ flush: 'sync', replication: 'async' })
  })

  test('is restored from its rows', () => {
    const table = new GroupMode()
    apply(table, modeCommands.initialize({ flush: 'async', replication: 'async' }))
    const other = new GroupMode()
    other.load(table.takeChanges())
    expect(other.current).toEqual(table.current)
    expect([...other.rows()]).toEqual([...table.rows()])
    expect(table.takeChanges().size).toBe(0)
    other.load([])
    expect(other.current).toBeUndefined()
  })

  test.each([
    ['a change to sync flush', modeCommands.set({ flush: 'sync' }), true, true],
    ['a change to async flush', modeCommands.set({ flush: 'async' }), false, true],
    ['a change to sync replication', modeCommands.set({ replication: 'sync' }), true, true],
    ['a change to async replication', modeCommands.set({ replication: 'async' }), false, true],
    ['a loss report', lossCommands.seen(3, { node: 'n1', messages: 0, bytes: 0 }), true, true],
    ['an early-acknowledgement announcement', lossCommands.early({ term: 3, maxBytes: 9 }), true, true],
    ['a loss declaration', lossCommands.open({ term: 3, maxBytes: 9, isUnclean: false }), false, false],
    ['a topic command', { table: 'topics', op: 'set', args: ['sync'] }, false, false],
  ])('classifies the flush requirement of %s (case %#)', (_name, command, requiresSync, changes) => {
    expect([requiresSyncFlush(command), changesFlush(command)]).toEqual([requiresSync, changes])
  })
})

interface Setup {
  readonly clock: ManualClock
  /** One command is rejected per element. */
  readonly rejections: string[]
  readonly table: GroupMode
  readonly policies: string[]
  readonly warnings: string[]
  readonly leadership: { isReady: boolean }
  readonly modeSwitch: ModeSwitch
}

function setup(file: ConstructorParameters<typeof ModeSwitch>[0]['file'] = {}, flushWhenPeerDown = true): Setup {
  const table = new GroupMode()
  const policies: string[] = []
  const rejections: string[] = []
  const warnings: string[] = []
  const leadership = { isReady: true }
  const clock = new ManualClock()
  const log: Log = { debug() {}, info() {}, warn: (_fields, text) => warnings.push(text), error() {} }
  const modeSwitch = new ModeSwitch(
    fakeDeps({
      mode: table,
      leadership,
      replica: { setFlushPolicy: (policy) => policies.push(policy) },
      proposals: {
        command: (command: Command) => {
          if (rejections.splice(0, 1).length > 0) return Promise.reject(new Error('not supported by all nodes'))
          apply(table, command)
          return Promise.resolve(trusted(undefined))
        },
      },
      initialMode: { flush: 'async', replication: 'async' },
      file,
      flushWhenPeerDown,
      featureLevel: { isInitialized: true, current: LATEST_LEVEL },
      clock,
      log,
    }),
  )
  return { clock, rejections, table, policies, warnings, leadership, modeSwitch }
}

describe('ModeSwitch', () => {
  test.each([
    ['sync', true, 'durable'],
    ['async', true, 'writtenWhileHealthy'],
    ['async', false, 'written'],
  ] as const)('a leader with %s flush (raftFlushWhenPeerDown: %s) requires %s', (flush, whenDown, policy) => {
    const { table, policies, modeSwitch, leadership } = setup({}, whenDown)
    expect(policies).toEqual([])
    apply(table, modeCommands.initialize({ flush, replication: 'sync' }))
    leadership.isReady = false
    modeSwitch.settle()
    expect(policies).toEqual([])
    leadership.isReady = true
    modeSwitch.settle()
    expect(policies).toEqual([policy])
  })

  test('warns once, with both values, if the configuration file differs', async () => {
    const { table, warnings, modeSwitch } = setup({ flush: 'sync', replication: 'sync' })
    apply(table, modeCommands.initialize({ flush: 'async', replication: 'sync' }))
    modeSwitch.settle()
    modeSwitch.settle()
    expect(warnings).toEqual([
      "using the group's durability mode from the log: flush is async, but sync in this node's configuration file",
    ])
    await modeSwitch.change({ flush: 'sync' })
    modeSwitch.settle()
    expect(warnings).toHaveLength(1)
  })

  test('does not warn again about a mismatch that persists after another is resolved', async () => {
    const { table, warnings, modeSwitch } = setup({ flush: 'sync', replication: 'async' })
    apply(table, modeCommands.initialize({ flush: 'async', replication: 'sync' }))
    modeSwitch.settle()
    await modeSwitch.change({ flush: 'sync' })
    modeSwitch.settle()
    expect(warnings).toHaveLength(1)
    await modeSwitch.change({ flush: 'async' })
    modeSwitch.settle()
    expect(warnings).toHaveLength(2)
  })

  test('a leader initializes the mode from its configuration, and retries while the command is rejected', async () => {
    const { clock, table, policies, modeSwitch, rejections } = setup()
    rejections.push('once')
    modeSwitch.settle()
    modeSwitch.settle()
    for (let round = 0; round < 4; round++) await Promise.resolve()
    expect([table.current, policies]).toEqual([undefined, []])
    clock.advance(1000)
    for (let round = 0; round < 4; round++) await Promise.resolve()
    expect(table.current).toEqual({ flush: 'async', replication: 'async' })
    expect(policies).toEqual(['writtenWhileHealthy'])
  })

  test('does not warn about keys that the configuration file omits', () => {
    const { table, warnings, modeSwitch } = setup()
    apply(table, modeCommands.initialize({ flush: 'async', replication: 'async' }))
    modeSwitch.settle()
    expect(warnings).toEqual([])
  })
})
