import fs, { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { loadBrokerConfiguration } from '../../src/process/broker-configuration.ts'
import { changePropertiesFile } from '../../src/process/properties-file.ts'
import { DataDirectory } from '../../src/store/directory/data-directory.ts'
import { nodeFileSystem } from '../../src/store/fs/node-file-system.ts'
import { machine } from '../support/machine.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

/** Makes renames fail as Linux does when the target is a bind mount. */
function failRenames(): void {
  const rename = vi.spyOn(fs, 'renameSync').mockImplementation(() => {
    throw Object.assign(new Error('resource busy or locked'), { code: 'EBUSY' })
  })
  syncBuiltinESMExports()
  onTestFinished(() => {
    rename.mockRestore()
    syncBuiltinESMExports()
  })
}

test.each(['1', '100000'])('fileReservedTime=%s persists in a config file that cannot be renamed over', (value) => {
  const directory = temporaryDirectory()
  const path = join(directory, 'broker.conf')
  writeFileSync(path, '# comment\nfileReservedTime=100\nbrokerName=b\n')
  const { ino } = statSync(path)
  failRenames()
  changePropertiesFile(path, new Map([['fileReservedTime', value]]))
  expect(readFileSync(path, 'utf8')).toBe(`# comment\nfileReservedTime=${value}\nbrokerName=b\n`)
  expect([statSync(path).ino, readdirSync(directory)]).toEqual([ino, ['broker.conf']])
})

test('a data directory keeps its default brokerName under a new host name', async () => {
  const path = temporaryDirectory()
  const configFile = join(temporaryDirectory(), 'broker.conf')
  writeFileSync(configFile, `storePathRootDir=${path.replaceAll('\\', '/')}\n`)
  const startOn = async (hostName: string) => {
    const { options, warnings } = await loadBrokerConfiguration({ configFile }, { ...machine, hostName })
    const owner = { nodeId: options.nodeId, group: options.dLegerGroup }
    const directory = await DataDirectory.open({ fileSystem: nodeFileSystem, path, owner })
    if (directory.isNew) await directory.markInitialized()
    await directory.close()
    return { brokerName: options.brokerName, warnings }
  }
  expect(await startOn('3f2a9c')).toEqual({ brokerName: '3f2a9c', warnings: [] })
  expect(await startOn('b71e04')).toEqual({ brokerName: '3f2a9c', warnings: [expect.stringContaining('using 3f2a9c')] })
})
