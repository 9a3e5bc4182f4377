import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, expectTypeOf, test } from 'vitest'
import { LATEST_LEVEL, MINIMUM_LEVEL } from '../../../src/domain/feature-levels.ts'
import {
  command,
  commandHandlers,
  commandReader,
  defineCommands,
  unchecked,
} from '../../../src/broker/foundation/common/commands.ts'
import type { Command } from '../../../src/broker/foundation/common/ports.ts'
import { isCount, isString, maybe } from '../../../src/lib/guards.ts'
import { offsetCommands } from '../../../src/broker/foundation/metadata/consumer-offsets.ts'
import { detachedTables } from '../../support/tables.ts'
import { ManualClock } from '../../support/manual-clock.ts'

const commands = defineCommands('notes', {
  set: command({ name: isString, count: maybe(isCount) }).returns<string>(),
  remove: command({ name: isString })
    .from((id: number) => ({ name: `note-${id}` }))
    .storedAs('delete')
    .since(LATEST_LEVEL),
})
const apply = commandHandlers(commands, { set: ({ name, count = 1 }) => name.repeat(count), remove() {} })

describe('a declared command', () => {
  test('stores exactly the arguments that it was given', () => {
    expect(commands.set({ name: 'a' })).toStrictEqual({ table: 'notes', op: 'set', args: ['a'] })
    expect(commands.remove(7)).toStrictEqual({ table: 'notes', op: 'delete', args: ['note-7'] })
    expectTypeOf(commands.set({ name: 'a' })).toEqualTypeOf<Command<string>>()
  })

  test('stores its fields in the order of their declaration, and no others', () => {
    const note = { color: 'red', count: 2, name: 'a' }
    expect(commands.set(note).args).toStrictEqual(['a', 2])
    expect(() => command({ name: isString, 0: isString })).toThrow('the field 0 must be named by an identifier')
  })

  test('takes the value of its only field', () => {
    const { touch } = defineCommands('notes', { touch: command({ name: isString }) })
    expect(['a'].map(touch)).toStrictEqual([{ table: 'notes', op: 'touch', args: ['a'] }])
  })

  test('leaves out only the optional fields at its end', () => {
    const { put } = defineCommands('notes', {
      put: command({ detail: unchecked<unknown>, from: maybe(isCount), to: maybe(isCount) }),
    })
    expect([put({}).args, put({ to: 2 }).args]).toStrictEqual([[undefined], [undefined, undefined, 2]])
  })

  test('is applied without its optional arguments, and with further ones', () => {
    expect([apply('set', ['a']), apply('set', ['a', 2, 'further'])]).toEqual(['a', 'aa'])
  })

  test('is not applied with an invalid argument or an unknown name', () => {
    expect(() => apply('set', ['a', -1])).toThrow('invalid arguments for the command set')
    expect(() => apply('remove', ['a'])).toThrow('unknown operation remove')
  })

  test('is recognized by its table and its name', () => {
    const others = [commands.remove(1), { ...commands.set({ name: 'a' }), table: 'other' }, undefined]
    expect(others.filter((other) => commands.set.is(other) || commands.set.argsOf(other))).toEqual([])
    expect(commands.set.argsOf(commands.set({ name: 'a', count: 2 }))).toEqual({ name: 'a', count: 2 })
    const lengthOf = commandReader(commands, { remove: ({ name }) => name.length }, 0)
    expect([lengthOf('delete', ['abc']), lengthOf('set', ['abc'])]).toEqual([3, 0])
  })

  test('tells its table the feature level that it needs', () => {
    expect(['set', 'delete'].map((op) => apply.commands.get(op)?.featureLevel)).toEqual([MINIMUM_LEVEL, LATEST_LEVEL])
  })
})

describe('the broker', () => {
  const byHand =
    /\bop(: | [!=]== )'|switch \([\w.?]*\bop\)|\.args\[|\] = [\w.?]+\.args\b|\bargs: \[|(\.apply|budget\.growth)\('/
  const root = join(import.meta.dirname, '../../../src')
  /** The state machine applies the receipts that a command carries, which have no `op` in the log. */
  const exception = join('broker', 'foundation', 'replication', 'state-machine.ts')

  test('builds and reads commands only through their declarations', () => {
    const found = readdirSync(root, { recursive: true, encoding: 'utf8' })
      .filter((path) => /^(broker|server|tools)\b.*\.ts$/.test(path) && path !== exception)
      .flatMap((path) => {
        const lines = readFileSync(join(root, path), 'utf8').split('\n')
        return lines.filter((line) => byHand.test(line)).map((line) => `${path}: ${line.trim()}`)
      })
    expect(found, 'use defineCommands; see docs/internals/adding-a-feature.md').toEqual([])
  })

  test.each([
    "{ table: TABLE, op: 'set', args }",
    "if (command.op !== 'set') return",
    'switch (op) {',
    'const topic = command.args[0]',
    'const [topic] = command.args',
    'applied({ args: [name] }: Command)',
    "groups.apply('create', rows, at)",
  ])('may not contain %s', (line) => expect(line).toMatch(byHand))
})

test('a command that replicas could not apply is refused before it enters the log', () => {
  const state = detachedTables(new ManualClock())
  expect(state.formatError(offsetCommands.remove({ topic: 'orders', group: 'billing' }))).toBeUndefined()
  for (const malformed of [
    { table: 'consumerOffsets', op: 'remove', args: ['orders', 7] },
    { table: 'consumerOffsets', op: 'unknown', args: [] },
    { table: 'unknown', op: 'remove', args: [] },
  ]) {
    expect(state.formatError(malformed)).toMatchObject({ code: 'BROKER_INVALID_PARAMETER' })
  }
})
