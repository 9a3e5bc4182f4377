import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Level } from 'level'
import { expect, test } from 'vitest'
import { present } from '../../../src/lib/assert.ts'
import { errorCode } from '../../../src/lib/errors.ts'
import { TimerIndex } from '../../../src/store/indexes/timer-index.ts'
import type { DatabaseChange } from '../../../src/store/metadata/database.ts'
import { openLevelDatabase } from '../../../src/store/metadata/level-database.ts'
import { TableStore } from '../../../src/store/metadata/table-store.ts'
import { rowsAdded, timerOf } from '../../../src/store/metadata/timer-rows.ts'
import { opened } from '../../support/open.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'

const put = (key: string, value: string): DatabaseChange => ({ type: 'put', key, value: Buffer.from(value) })

async function write(directory: string, ...batches: readonly DatabaseChange[][]): Promise<void> {
  const database = await openLevelDatabase(directory)
  await Promise.all(batches.map((batch) => database.write(batch)))
  await database.close()
}

/** All rows as text, or 'corrupt'. */
async function read(directory: string): Promise<string> {
  try {
    const database = await openLevelDatabase(directory)
    const rows: string[] = []
    for await (const [key, value] of database.rows('A', '~')) rows.push(`${key}=${value.toString()}`)
    await database.close()
    return rows.join()
  } catch (error) {
    if (errorCode(error) !== 'LEVEL_CORRUPTION') throw error
    return 'corrupt'
  }
}

const fileIn = (directory: string, suffix: string): string =>
  join(
    directory,
    present(
      readdirSync(directory).find((name) => name.endsWith(suffix)),
      `a ${suffix} file`,
    ),
  )

function flip(path: string, position: number): void {
  const bytes = readFileSync(path)
  bytes.writeUInt8(bytes.readUInt8(position) ^ (1 << (position % 8)), position)
  writeFileSync(path, bytes)
}

test('a flipped bit anywhere in a table file is detected or harmless', { timeout: 120_000 }, async () => {
  const [original, copy] = [temporaryDirectory(), temporaryDirectory()]
  await write(original, [put('a', '1'), put('gone', 'x')], [put('b', 'two'), { type: 'del', key: 'gone' }])
  // Reopening turns LevelDB's log into a table file.
  expect(await read(original)).toBe('a=1,b=two')
  const outcomes = new Set<string>()
  for (let position = 0; position < readFileSync(fileIn(original, '.ldb')).length; position++) {
    rmSync(copy, { recursive: true })
    cpSync(original, copy, { recursive: true })
    flip(fileIn(copy, '.ldb'), position)
    outcomes.add(await read(copy))
  }
  expect([...outcomes].sort()).toEqual(['a=1,b=two', 'corrupt'])
})

test('a batch that LevelDB skips in the middle of its log is detected', async () => {
  const directory = temporaryDirectory()
  await write(directory, ...['a', 'b', 'c'].map((key) => [put(key, key.repeat(40_000))]))
  flip(fileIn(directory, '.log'), 50_000)
  expect(await read(directory)).toBe('corrupt')
})

test('a database without a checksum stays readable and is protected from its next batch on', async () => {
  const directory = temporaryDirectory()
  const plain = new Level(directory)
  await plain.put('a', '1')
  await plain.close()
  expect(await read(directory)).toBe('a=1')
  await write(directory, [put('b', '2'), put('b', '3')])
  expect(await read(directory)).toBe('a=1,b=3')
  await plain.open()
  await plain.put('a', '2')
  await plain.close()
  expect(await read(directory)).toBe('corrupt')
})

test('tables that became corrupt while open are not sent to a follower', async () => {
  const directory = temporaryDirectory()
  await write(directory, [put('t/a', '1')])
  const store = opened(await TableStore.open(directory, openLevelDatabase))
  const path = fileIn(directory, '.ldb')
  const bytes = readFileSync(path)
  bytes.write('t/b', bytes.indexOf('t/a'))
  writeFileSync(path, bytes, { flag: 'r+' })
  await expect(store.read(() => Promise.resolve())).rejects.toMatchObject({ code: 'STORE_UNREADABLE' })
})

test('timer rows are verified when they are read; rows without a checksum are accepted', () => {
  const timer = { dueMs: 1_000, offset: 64, keyHash: 7 }
  for (const row of rowsAdded(timer)) {
    if (row.type !== 'put') throw new Error('adding a timer only puts rows')
    expect(timerOf(row.key, row.value)).toEqual(timer)
    expect(timerOf(row.key, row.value.subarray(0, row.value.indexOf('#')))).toEqual(timer)
    expect(() => timerOf(`${row.key.slice(0, -1)}1`, row.value)).toThrow('checksum')
    expect(() => timerOf(row.key, Buffer.concat([Buffer.from('1'), row.value]))).toThrow('checksum')
  }
})

test.each([false, true])(
  'a timer index opens early, but is not read until it is verified (corrupt: %s)',
  async (isCorrupt) => {
    const directory = temporaryDirectory()
    const timers = Array.from({ length: 2_000 }, (_, at) => ({ dueMs: 1 + at, offset: 100 * at, keyHash: at }))
    await write(directory, timers.flatMap(rowsAdded))
    if (isCorrupt) {
      const level = new Level(directory)
      await level.del(present(rowsAdded(present(timers[0], 'a timer'))[0], 'a row').key)
      await level.close()
    }
    const failures: unknown[] = []
    const late = { afterRows: 1, onFailed: (error: unknown) => void failures.push(error) }
    const database = await openLevelDatabase(directory, late)
    expect(database.verifying).toBeDefined()
    const index = await TimerIndex.open(directory, () => Promise.resolve(database))
    const first = index.due(1e9, 1).catch(errorCode)
    await database.write([put('z', 'written meanwhile')])
    expect(await first).toEqual(isCorrupt ? 'LEVEL_CORRUPTION' : [timers[0]])
    await until('the outcome', () => failures.length === Number(isCorrupt))
    await index.close()
    const reopened = await openLevelDatabase(directory, late).then((again) => again.close(), errorCode)
    expect(reopened).toBe(isCorrupt ? 'LEVEL_CORRUPTION' : undefined)
  },
)
