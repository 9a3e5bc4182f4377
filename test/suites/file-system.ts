/**
 * The `FileSystem` contract. Runs against both the real and the fault-injecting implementation, so that they differ
 * only in injected faults.
 */
import { beforeEach, describe, expect, test } from 'vitest'
import { type FileSystem, readExactly, readFile } from '../../src/store/fs/file-system.ts'
import { codeOf } from '../support/error-code.ts'

export function fileSystemSuite(
  name: string,
  make: () => Promise<{ fileSystem: FileSystem; directory: string }>,
): void {
  describe(name, () => {
    let fileSystem: FileSystem
    let directory: string

    beforeEach(async () => {
      ;({ fileSystem, directory } = await make())
    })

    async function write(path: string, content: string): Promise<void> {
      const file = await fileSystem.open(path, 'create')
      await file.truncate(0)
      await file.writev([Buffer.from(content)], 0)
      await file.fdatasync()
      await file.close()
    }

    test('reads back data written at a position', async () => {
      const file = await fileSystem.open(`${directory}/a`, 'create')
      await file.writev([Buffer.from('one'), Buffer.from('two'), Buffer.alloc(0), Buffer.from('three')], 0)
      await file.writev([Buffer.from('TWO')], 3)
      expect((await readExactly(file, 0, 11))?.toString()).toBe('oneTWOthree')
      expect(await file.size()).toBe(11)
      await file.fdatasync()
      await file.close()
    })

    test('a durable write stores the same bytes as a plain write', async () => {
      const file = await fileSystem.open(`${directory}/a`, 'create')
      await file.writev([Buffer.from('one')], 0)
      await file.writevDurable([Buffer.from('two'), Buffer.from('three')], 3)
      await file.writevDurable([Buffer.from('ONE')], 0)
      expect((await readExactly(file, 0, 11))?.toString()).toBe('ONEtwothree')
      await file.close()
    })

    test('writes more buffers than one system call accepts', async () => {
      const file = await fileSystem.open(`${directory}/a`, 'create')
      const buffers = Array.from({ length: 3000 }, (_, i) => Buffer.from([i % 251, i % 7]))
      await file.writev(buffers, 5)
      expect((await readExactly(file, 5, 6000))?.equals(Buffer.concat(buffers))).toBe(true)
      await file.close()
    })

    test('returns a short read at the end of a file', async () => {
      await write(`${directory}/a`, 'abc')
      const file = await fileSystem.open(`${directory}/a`, 'read')
      expect(await file.pread(Buffer.alloc(10), 1)).toBe(2)
      expect(await file.pread(Buffer.alloc(10), 7)).toBe(0)
      expect(await readExactly(file, 0, 4)).toBeUndefined()
      await file.close()
    })

    test('a gap before a write reads as zeros', async () => {
      const file = await fileSystem.open(`${directory}/a`, 'create')
      await file.writev([Buffer.from('x')], 3)
      expect(await readExactly(file, 0, 4)).toEqual(Buffer.from([0, 0, 0, 120]))
      await file.close()
    })

    test('truncate shrinks a file or extends it with zeros', async () => {
      const file = await fileSystem.open(`${directory}/a`, 'create')
      await file.writev([Buffer.from('abcdef')], 0)
      await file.truncate(3)
      expect(await file.size()).toBe(3)
      await file.truncate(5)
      expect(await readExactly(file, 0, 5)).toEqual(Buffer.from([97, 98, 99, 0, 0]))
      await file.close()
    })

    test('open modes create, open or reject a file', async () => {
      expect(await codeOf(fileSystem.open(`${directory}/a`, 'read'))).toBe('ENOENT')
      expect(await codeOf(fileSystem.open(`${directory}/a`, 'write'))).toBe('ENOENT')
      await (await fileSystem.open(`${directory}/a`, 'createNew')).close()
      expect(await codeOf(fileSystem.open(`${directory}/a`, 'createNew'))).toBe('EEXIST')
      await (await fileSystem.open(`${directory}/a`, 'create')).close()
      expect(await codeOf(fileSystem.open(`${directory}/missing/a`, 'create'))).toBe('ENOENT')
    })

    test('close is idempotent', async () => {
      const file = await fileSystem.open(`${directory}/a`, 'create')
      await file.close()
      await file.close()
    })

    test('rename replaces the target', async () => {
      await write(`${directory}/a`, 'new')
      await write(`${directory}/b`, 'old')
      await fileSystem.rename(`${directory}/a`, `${directory}/b`)
      await fileSystem.fsyncDirectory(directory)
      expect((await readFile(fileSystem, `${directory}/b`))?.toString()).toBe('new')
      expect(await readFile(fileSystem, `${directory}/a`)).toBeUndefined()
      expect(await codeOf(fileSystem.rename(`${directory}/a`, `${directory}/b`))).toBe('ENOENT')
    })

    test('an open file stays readable after unlink', async () => {
      await write(`${directory}/a`, 'abc')
      const file = await fileSystem.open(`${directory}/a`, 'read')
      await fileSystem.unlink(`${directory}/a`)
      expect((await readExactly(file, 0, 3))?.toString()).toBe('abc')
      await file.close()
      expect(await fileSystem.stat(`${directory}/a`)).toBeUndefined()
    })

    test('removing a missing path succeeds', async () => {
      await fileSystem.unlink(`${directory}/a`)
      await fileSystem.removeDirectory(`${directory}/b`)
    })

    test('creates and removes directories recursively and lists them in order', async () => {
      await fileSystem.mkdir(`${directory}/x/y`)
      await fileSystem.mkdir(`${directory}/x/y`)
      await write(`${directory}/x/y/2`, 'two')
      await write(`${directory}/x/y/1`, 'one')
      expect(await fileSystem.readdir(`${directory}/x/y`)).toEqual(['1', '2'])
      expect(await fileSystem.readdir(`${directory}/x`)).toEqual(['y'])
      expect((await fileSystem.stat(`${directory}/x/y`))?.isDirectory).toBe(true)
      expect(await fileSystem.stat(`${directory}/x/y/1`)).toEqual({ size: 3, isDirectory: false })
      await fileSystem.removeDirectory(`${directory}/x`)
      expect(await fileSystem.readdir(directory)).toEqual([])
    })

    test('creates shared parent directories concurrently', async () => {
      await Promise.all(['a', 'b', 'c', 'd'].map((name) => fileSystem.mkdir(`${directory}/x/y/${name}`)))
      expect(await fileSystem.readdir(`${directory}/x/y`)).toEqual(['a', 'b', 'c', 'd'])
    })

    test('readSync returns the same data as an asynchronous read', async () => {
      await write(`${directory}/a`, 'abcdef')
      const target = Buffer.alloc(4)
      expect(fileSystem.readSync(`${directory}/a`, target, 3)).toBe(3)
      expect(target.toString('utf8', 0, 3)).toBe('def')
    })

    test('reports total and free space', async () => {
      const { totalBytes, freeBytes } = await fileSystem.space(directory)
      expect(totalBytes).toBeGreaterThan(0)
      expect(freeBytes).toBeGreaterThan(0)
      expect(freeBytes).toBeLessThanOrEqual(totalBytes)
    })
  })
}
