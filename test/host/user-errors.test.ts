import { chmodSync, lstatSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { makeFolder } from '../../src/host/make-directory.ts'
import { changePropertiesFile, readPropertiesFile } from '../../src/host/properties-file.ts'
import { describeError } from '../../src/host/user-errors.ts'
import { temporaryFolder } from '../support/temporary-folder.ts'

async function messageOf(work: () => unknown): Promise<string> {
  try {
    await work()
  } catch (error) {
    return describeError(error)
  }
  return 'nothing went wrong'
}

test('a port in use is named with its address', async () => {
  const server = createServer()
  await new Promise<void>((done) => server.listen(0, '127.0.0.1', done))
  const address = server.address()
  const port = typeof address === 'object' ? (address?.port ?? 0) : 0
  const second = createServer()
  const message = await messageOf(() => new Promise((_, fail) => second.once('error', fail).listen(port, '127.0.0.1')))
  expect(message).toBe(`port in use: 127.0.0.1:${port}; another process listens there`)
  server.close()
})

test('what the system says inside a message is put into words where it stands', () => {
  const cause = Object.assign(new Error('listen EADDRINUSE: address already in use 0.0.0.0:1'), {
    code: 'EADDRINUSE',
    address: '0.0.0.0',
    port: 1,
  })
  const outer = new Error(`cannot listen: ${cause.message}`, { cause })
  expect(describeError(outer)).toBe('cannot listen: port in use: 0.0.0.0:1; another process listens there')
  expect(describeError(new Error(`cannot listen on 0.0.0.0:1: ${cause.message}`, { cause }))).toBe(
    'cannot listen on 0.0.0.0:1: the port is in use by another process',
  )
  expect(describeError(new Error('no start', { cause }))).toBe(
    'no start: port in use: 0.0.0.0:1; another process listens there',
  )
})

test('an error has its stack only where it is asked for', () => {
  const error = new Error('why', { cause: new Error('because') })
  expect(describeError(error)).toBe('why')
  expect(describeError(error, true)).toMatch(/^Error: why\n +at .*caused by Error: because\n/s)
  expect(describeError('a string')).toBe('a string')
})

test('a folder that cannot be made is named, and never waited for', async () => {
  const dir = temporaryFolder()
  writeFileSync(join(dir, 'file'), '')
  expect(await messageOf(() => makeFolder(join(dir, 'file')))).toBe(
    `${join(dir, 'file')} is there already, and is not what it should be`,
  )
  expect(await messageOf(() => makeFolder(join(dir, 'file', 'a', 'b')))).toMatch(
    // Which of the two is in the way, Node says since 26.
    /is not in a folder|is there already, and is not what it should be/,
  )
  makeFolder(join(dir, 'a', 'b', 'c'))
  makeFolder(join(dir, 'a', 'b', 'c'))
  if (process.platform === 'linux')
    expect(await messageOf(() => makeFolder('/proc/a/b'))).not.toBe('nothing went wrong')
})

const isKnown = (key: string): boolean => key === 'listenPort'

test('a file that cannot be meant as a server’s is refused with its name', async () => {
  const dir = temporaryFolder()
  const file = join(dir, 'f')
  const read = (content: string | Buffer): Promise<string> => {
    writeFileSync(file, content)
    return messageOf(() => readPropertiesFile(file, isKnown))
  }
  expect(await read('')).toBe('nothing went wrong')
  expect(await read('# only a comment')).toBe('nothing went wrong')
  expect(await read('strange=1\nlistenPort=1')).toBe('nothing went wrong')
  expect(await read('listenPort=1\0')).toBe(`${file} is not a .properties file of a server: it has a byte 0`)
  expect(await read(Buffer.from('# \xd6\xd0\nlistenPort=1', 'latin1'))).toBe('nothing went wrong')
  expect(await read(`\n${'x'.repeat(500)}=1`)).toBe(
    `${file} is not a .properties file of a server: no key in it is known; the first, in line 2, is "${'x'.repeat(60)}…"`,
  )
  expect(await messageOf(() => readPropertiesFile(dir, isKnown))).toBe(`${dir} is a folder, not a file`)
  writeFileSync(file, `listenPort=1\n${'y'.repeat(100)}=2`)
  expect(readPropertiesFile(file, isKnown).entries.map(({ key }) => key)).toEqual(['listenPort', `${'y'.repeat(60)}…`])
})

test('a setting that is changed in a file leaves its comments, its other lines, and the link that names it', () => {
  const folder = temporaryFolder()
  const [file, link] = [join(folder, 'broker.conf'), join(folder, 'link.conf')]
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
    '# ours\nbrokerName = b\n\n# larger since May\nmaxMessageSize = 2048\ndeleteWhen = 04;16\n',
  )
  expect(lstatSync(link).isSymbolicLink()).toBe(true)
})

test.skipIf(process.platform === 'win32')(
  'a file that is for its owner alone stays so when a setting in it is changed',
  () => {
    const file = join(temporaryFolder(), 'broker.conf')
    writeFileSync(file, 'tls.server.keyPassword=secret\n')
    chmodSync(file, 0o600)
    changePropertiesFile(file, new Map([['maxMessageSize', '2048']]))
    expect(statSync(file).mode & 0o777).toBe(0o600)
  },
)
