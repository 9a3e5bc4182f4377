import { chmodSync, lstatSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { makeDirectory } from '../../src/lib/directories.ts'
import { namesrvKeys } from '../../src/namesrv/options.ts'
import { changePropertiesFile, readPropertiesFile } from '../../src/process/properties-file.ts'
import { describeError } from '../../src/process/user-errors.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { hasSymlinks } from '../support/system.ts'

async function messageOf(work: () => unknown): Promise<string> {
  try {
    await work()
  } catch (error) {
    return describeError(error)
  }
  return 'no error'
}

test('describes EADDRINUSE with the address', async () => {
  const server = createServer()
  await new Promise<void>((done) => server.listen(0, '127.0.0.1', done))
  const address = server.address()
  const port = typeof address === 'object' ? (address?.port ?? 0) : 0
  const second = createServer()
  const message = await messageOf(() => new Promise((_, fail) => second.once('error', fail).listen(port, '127.0.0.1')))
  expect(message).toBe(`address already in use: 127.0.0.1:${port}`)
  server.close()
})

test('replaces or appends the description of a system error cause', () => {
  const cause = Object.assign(new Error('listen EADDRINUSE: address already in use 0.0.0.0:1'), {
    code: 'EADDRINUSE',
    address: '0.0.0.0',
    port: 1,
  })
  const outer = new Error(`cannot listen: ${cause.message}`, { cause })
  expect(describeError(outer)).toBe('cannot listen: address already in use: 0.0.0.0:1')
  expect(describeError(new Error(`cannot listen on 0.0.0.0:1: ${cause.message}`, { cause }))).toBe(
    'cannot listen on 0.0.0.0:1: the port is in use by another process',
  )
  expect(describeError(new Error('startup failed', { cause }))).toBe(
    'startup failed: address already in use: 0.0.0.0:1',
  )
})

test('includes stack traces only in verbose mode', () => {
  const error = new Error('why', { cause: new Error('because') })
  expect(describeError(error)).toBe('why')
  expect(describeError(error, true)).toMatch(/^Error: why\n +at .*caused by Error: because\n/s)
  expect(describeError('a string')).toBe('a string')
})

test('reports a directory that cannot be created instead of hanging', async () => {
  const dir = temporaryDirectory()
  writeFileSync(join(dir, 'file'), '')
  expect(await messageOf(() => makeDirectory(join(dir, 'file')))).toBe(`${join(dir, 'file')} already exists`)
  expect(await messageOf(() => makeDirectory(join(dir, 'file', 'a', 'b')))).toBe(`${join(dir, 'file')} already exists`)
  makeDirectory(join(dir, 'a', 'b', 'c'))
  makeDirectory(join(dir, 'a', 'b', 'c'))
  if (process.platform === 'linux') expect(await messageOf(() => makeDirectory('/proc/a/b'))).not.toBe('no error')
})

test('rejects a file that is not a server configuration and names it', async () => {
  const dir = temporaryDirectory()
  const file = join(dir, 'f')
  const read = (content: string | Buffer): Promise<string> => {
    writeFileSync(file, content)
    return messageOf(() => readPropertiesFile(file, namesrvKeys))
  }
  expect(await read('')).toBe('no error')
  expect(await read('# only a comment')).toBe('no error')
  expect(await read('strange=1\nlistenPort=1')).toBe('no error')
  expect(await read('listenPort=1\0')).toBe(
    `${file} is not a valid configuration file: it contains a NUL byte, as UTF-16 does: save it as UTF-8`,
  )
  expect(await read(Buffer.from('# \xd6\xd0\nlistenPort=1', 'latin1'))).toBe('no error')
  expect(await read(`\n${'x'.repeat(500)}=1`)).toBe(
    `${file} is not a valid configuration file: it contains no known keys; the first key, on line 2, is "${'x'.repeat(60)}…"`,
  )
  expect(await messageOf(() => readPropertiesFile(dir, namesrvKeys))).toBe(`${dir} is a directory, not a file`)
  writeFileSync(file, `listenPort=1\n${'y'.repeat(100)}=2`)
  expect(readPropertiesFile(file, namesrvKeys).entries.map(({ key }) => key)).toEqual([
    'listenPort',
    `${'y'.repeat(60)}…`,
  ])
})

test.runIf(hasSymlinks)('updating a properties file preserves comments, other lines and symbolic links', () => {
  const directory = temporaryDirectory()
  const file = join(directory, 'broker.conf')
  const link = join(directory, 'link.conf')
  writeFileSync(file, '# ours\nbrokerName = b\n\n# larger since May\nmaxMessageSize = 1024\n')
  symlinkSync(file, link)
  changePropertiesFile(
    link,
    new Map([
      ['maxMessageSize', '2048'],
      ['deleteWhen', '04;16'],
    ]),
  )
  expect(readFileSync(file, 'utf8')).toBe(
    '# ours\nbrokerName = b\n\n# larger since May\nmaxMessageSize=2048\ndeleteWhen=04;16\n',
  )
  expect(lstatSync(link).isSymbolicLink()).toBe(true)
})

test.skipIf(process.platform === 'win32')('updating a properties file preserves owner-only permissions', () => {
  const file = join(temporaryDirectory(), 'broker.conf')
  writeFileSync(file, 'tls.server.keyPassword=secret\n')
  chmodSync(file, 0o600)
  changePropertiesFile(file, new Map([['maxMessageSize', '2048']]))
  expect(statSync(file).mode & 0o777).toBe(0o600)
})
