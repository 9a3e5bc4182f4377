import { mkdtemp, open as openFile, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fc, test } from '@fast-check/vitest'
import { Level } from 'level'
import { afterEach, describe, expect, vi } from 'vitest'
import { systemClock } from '../../../src/lib/clock.ts'
import { errorCode } from '../../../src/lib/errors.ts'
import type { OpenDatabase } from '../../../src/store/metadata/database.ts'
import { openLevelDatabase } from '../../../src/store/metadata/level-database.ts'
import { nodeFileSystem } from '../../../src/store/fs/node-file-system.ts'
import { recoverableDatabase } from '../../../src/store/metadata/recoverable-database.ts'
import { TableStore } from '../../../src/store/metadata/table-store.ts'
import { PlainTable } from './tables.ts'

const directories: string[] = []
async function temporary(): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'tables-'))
  directories.push(directory)
  return directory
}

afterEach(async () => {
  for (const directory of directories.splice(0)) await rm(directory, { recursive: true, force: true })
})

const change = fc.record({
  table: fc.nat(1),
  key: fc.constantFrom('a', 'b', 'c/d', '0', '%RETRY%g', 'é'),
  value: fc.oneof(fc.constant(undefined), fc.nat(), fc.record({ perm: fc.nat(7), name: fc.string() })),
  isSaved: fc.boolean(),
})

describe('the table snapshot', () => {
  test.prop([fc.array(change, { maxLength: 30 })], { numRuns: 25 })(
    'matches the tables at the last save, including earlier unwritten captures',
    async (changes) => {
      const directory = await temporary()
      const tables = [new PlainTable('topics'), new PlainTable('topics2')]
      let store = await TableStore.open(directory, openLevelDatabase)
      let index = 0
      for (const { table, key, value, isSaved } of changes) {
        index++
        if (value === undefined) tables[table]?.delete(key)
        else tables[table]?.set(key, value)
        // A capture whose checkpoint failed is never written on its own.
        const write = store.capture(index, tables)
        if (isSaved) await write()
      }
      await store.capture(index, tables)()
      await store.close()
      store = await TableStore.open(directory, openLevelDatabase)
      const loaded = [new PlainTable('topics'), new PlainTable('topics2')]
      await store.load(loaded)
      expect(store.appliedIndex).toBe(index)
      expect(loaded.map((table) => [...table.rows()])).toEqual(tables.map((table) => [...table.rows()]))
      await store.close()
    },
  )

  test('holds the values from capture time', async () => {
    const store = await TableStore.open(await temporary(), openLevelDatabase)
    const table = new PlainTable('t')
    const row = { count: 1 }
    table.set('k', row)
    const write = store.capture(1, [table])
    row.count = 2
    await write()
    const loaded = new PlainTable('t')
    await store.load([loaded])
    expect([...loaded.rows()]).toEqual([['k', { count: 1 }]])
    await store.close()
  })

  test('is read consistently without blocking writers or the event loop', async () => {
    const store = await TableStore.open(await temporary(), openLevelDatabase)
    const table = new PlainTable('t')
    for (let i = 0; i < 20_000; i++) table.set(`k${i}`, 1)
    await store.capture(5, [table])()
    let turns = 0
    const ticking = systemClock.every(1, () => turns++)
    const read = await store.read(async ({ index, rows }) => {
      for (let i = 0; i < 20_000; i++) table.set(`k${i}`, 2)
      await store.capture(6, [table])()
      turns = 0
      let sum = 0
      for await (const [, , value] of rows) sum += Number(value)
      return { index, sum, turns }
    })
    ticking.cancel()
    expect(read).toMatchObject({ index: 5, sum: 20_000 })
    expect(read.turns).toBeGreaterThan(3)
    expect(store.appliedIndex).toBe(6)
    await store.close()
  })

  test('is fully replaced by an installed snapshot', async () => {
    const store = await TableStore.open(await temporary(), openLevelDatabase)
    const table = new PlainTable('t')
    table.set('old', 1)
    await store.capture(5, [table])()
    table.set('never', 1)
    store.capture(6, [table])
    await store.replace(9, rows())
    await store.capture(10, [])()
    const loaded = new PlainTable('t')
    await store.load([loaded])
    expect([...loaded.rows()]).toEqual([['new', 2]])
    expect(store.appliedIndex).toBe(10)
    await store.close()
  })
})

test('replace syncs every batch, because LevelDB syncs only its current log file', async () => {
  const directory = await temporary()
  const store = await TableStore.open(join(directory, 'tables'), openLevelDatabase)
  const table = new PlainTable('t')
  for (let i = 0; i < 5_000; i++) table.set(`old ${i}`, i)
  await store.capture(5, [table])()
  const batches = vi.spyOn(await prototypeOfBatches(join(directory, 'other')), 'write')
  const clear = vi.spyOn(Level.prototype, 'clear')
  await store.replace(9, rows(5_000))
  expect(batches.mock.calls.map(([options]) => options)).toEqual(Array.from({ length: 4 }, () => ({ sync: true })))
  expect(clear).not.toHaveBeenCalled()
  vi.restoreAllMocks()
  const loaded = new PlainTable('t')
  await store.load([loaded])
  expect([...loaded.rows()]).toHaveLength(5_000)
  await store.close()
})

describe('a failed snapshot write', () => {
  test('reports resource exhaustion by errno code and is included in the next write', async () => {
    const directory = await temporary()
    let store = await TableStore.open(directory, openLevelDatabase)
    const table = new PlainTable('t')
    table.set('a', 1)
    const batch = vi.spyOn(Level.prototype, 'batch')
    const failWith = (text: string): void => {
      batch.mockImplementation(() => {
        throw new Error(text)
      })
    }
    failWith('IO error: 000005.log: No space left on device')
    expect(await store.capture(1, [table])().catch(errorCode)).toBe('ENOSPC')
    failWith('IO error: 000005.log: Too many open files')
    expect(await store.capture(1, [table])().catch(errorCode)).toBe('EMFILE')
    failWith('IO error: 000005.log: Input/output error')
    expect(await store.capture(1, [table])().catch(errorCode)).toBe('STORE_WRITE_FAILED')
    batch.mockRestore()
    expect(store.appliedIndex).toBe(0)
    table.set('b', 2)
    await store.capture(2, [table])()
    await store.close()
    store = await TableStore.open(directory, openLevelDatabase)
    const loaded = new PlainTable('t')
    await store.load([loaded])
    expect([...loaded.rows()]).toEqual([
      ['a', 1],
      ['b', 2],
    ])
    await store.close()
  })
})

/** A database large enough to have table files, with a corrupt sector in each. */
async function corruptDatabase(): Promise<{
  readonly directory: string
  readonly open: OpenDatabase
  readonly warnings: string[]
}> {
  const directory = join(await temporary(), 'tables')
  let store = await TableStore.open(directory, openLevelDatabase)
  const table = new PlainTable('t')
  for (let i = 0; i < 20_000; i++) table.set(`k${i}`, { name: `row ${i}` })
  await store.capture(5, [table])()
  // LevelDB converts its log to a table file at the next start.
  for (let starts = 0; starts < 2; starts++) {
    await store.close()
    store = await TableStore.open(directory, openLevelDatabase)
  }
  await store.close()
  const names = await readdir(directory)
  for (const name of names.filter((one) => one.endsWith('.ldb'))) {
    const file = await openFile(join(directory, name), 'r+')
    const { size } = await file.stat()
    await file.write(Buffer.alloc(4_096, 0xff), 0, 4_096, Math.floor(size / 2))
    await file.close()
  }
  const warnings: string[] = []
  const log = { warn: (_fields: object, text: string) => void warnings.push(text) }
  return {
    directory,
    open: recoverableDatabase({ open: openLevelDatabase, fileSystem: nodeFileSystem, log }),
    warnings,
  }
}

test('a corrupt snapshot is moved aside and starts empty', async () => {
  const { directory, open, warnings } = await corruptDatabase()
  const store = await TableStore.open(directory, open)
  const table = new PlainTable('t')
  await store.load([table])
  expect([[...table.rows()], store.appliedIndex]).toEqual([[], 0])
  expect(warnings).toHaveLength(1)
  await store.close()
  expect((await readdir(`${directory}.damaged`)).length).toBeGreaterThan(0)
})

test('warns when LevelDB drops corrupt records from its log', async () => {
  const directory = join(await temporary(), 'tables')
  let store = await TableStore.open(directory, openLevelDatabase)
  const table = new PlainTable('t')
  await store.capture(1, [table])()
  await store.close()
  store = await TableStore.open(directory, openLevelDatabase)
  for (let index = 2; index <= 5; index++) {
    table.set('k', `value ${index}`)
    await store.capture(index, [table])()
  }
  await store.close()
  for (const name of (await readdir(directory)).filter((one) => one.endsWith('.log'))) {
    const file = await openFile(join(directory, name), 'r+')
    await file.write(Buffer.alloc(8, 0xff), 0, 8, 20)
    await file.close()
  }
  const warnings: unknown[] = []
  const log = { warn: (fields: object) => void warnings.push(fields) }
  store = await TableStore.open(
    directory,
    recoverableDatabase({ open: openLevelDatabase, fileSystem: nodeFileSystem, log }),
  )
  expect(warnings).toEqual([{ directory, reason: expect.stringContaining('dropping') }])
  await store.close()
})

async function* rows(count = 1) {
  await Promise.resolve()
  for (let i = 0; i < count; i++) yield ['t', count === 1 ? 'new' : `new ${i}`, 2] as const
}

type Batch = ReturnType<Level['batch']>

/** The prototype of the batch class, which the package does not export. */
async function prototypeOfBatches(directory: string): Promise<Batch> {
  const level = new Level(directory)
  await level.open()
  const batch = level.batch()
  await batch.close()
  await level.close()
  const prototype: unknown = Object.getPrototypeOf(batch)
  if (!isBatch(prototype)) throw new Error('the batch has no write method')
  return prototype
}

function isBatch(value: unknown): value is Batch {
  return value instanceof Object && 'write' in value
}
