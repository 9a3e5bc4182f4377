/** Runs the commands of the guide to incremental backups. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { startCluster } from '../../src/index.ts'
import { register as backup } from '../../src/cli/commands/recovery/backup.ts'
import { opened } from '../support/open.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { runWith } from '../support/terminal.ts'
import { commandsOf } from './pages.ts'

test('the documented commands take, list, verify, prune and restore incremental backups', async () => {
  const { namesrv } = opened(await startCluster({ nodes: 1 }))
  const [store, config] = [join(temporaryDirectory(), 'store'), join(temporaryDirectory(), 'broker.properties')]
  writeFileSync(config, `brokerName=broker-a\nstorePathRootDir=${temporaryDirectory()}\n`)
  const run = async (line: string, time = ''): Promise<string> => {
    const local: Record<string, string> = {
      's3://backups/prod': store,
      '10.0.0.1:9876': namesrv,
      'broker.properties': config,
      '2026-03-01T09:59:00Z': time,
    }
    const { error, out, notes } = await runWith([backup])(
      line
        .split(/ +/)
        .slice(1)
        .map((word) => local[word] ?? word),
    )
    expect(error, line).toBeUndefined()
    return out + notes
  }
  let output = ''
  for (const line of commandsOf('backup.md', 'Incremental backups')) output += await run(line)
  const time = /covers \S+ to (\S+)/.exec(output)?.[1]
  for (const line of commandsOf('backup.md', 'Restore to a time'))
    expect(await run(line, time)).toMatch(`as of ${time}`)
})
