import { readFile } from 'node:fs/promises'
import type { Command } from 'commander'
import { TableImport } from '../../../client/admin/migration/table-import.ts'
import type { ImportResult } from '../../../client/admin/migration/import-result.ts'
import {
  clientCommand,
  type ClientFlags,
  type ClientIo,
  formatTable,
  print,
  printJson,
  printStatus,
  withConnection,
} from '../../support/client-io.ts'
import { keyMappingWarning } from '../../../client/admin/topics/key-mapping.ts'
import { withOneBroker } from '../../support/broker-option.ts'
import { confirm, confirming } from '../../support/confirm.ts'

interface ImportFlags extends ClientFlags {
  readonly broker: string
}

const NAMED_MAX = 10

export function addImportCommand(parent: Command, io: ClientIo): void {
  const command = clientCommand(
    parent,
    'import',
    'Import topics.json, subscriptionGroup.json and consumerOffset.json (or their .bak copies) from RocketMQ 4.x or 5.x, ' +
      'and the users.json of an export. ' +
      'The import is idempotent and reports the result of every entry.',
  )
    .summary('read the files into a broker group')
    .argument('<files...>', 'files from store/config; the type of each is detected from its content')
  withOneBroker(confirming(command), io, 'destination broker group').action(
    (paths: readonly string[], flags: ImportFlags) => importFiles(paths, flags, io),
  )
}

async function importFiles(
  paths: readonly string[],
  { broker, json = false, ...flags }: ImportFlags,
  io: ClientIo,
): Promise<void> {
  const files = await Promise.all(paths.map(async (path) => ({ name: path, text: await readFile(path) })))
  await withConnection(flags, io, async (connection) => {
    const remapped = await new TableImport(connection).remappedTopics(broker, files)
    const more = remapped.length > NAMED_MAX ? ` and ${remapped.length - NAMED_MAX} more` : ''
    const names = `${remapped.slice(0, NAMED_MAX).join(', ')}${more}`
    const warnings = remapped.length === 0 ? [] : [keyMappingWarning(`the write queues of ${names} change`)]
    const preview = async () => ({ plan: [`would import ${paths.join(', ')} into ${broker}`], broker, remapped })
    const confirmation = { command: 'metadata import', warnings, asks: warnings.length > 0, preview }
    if (!(await confirm(io, { json, ...flags }, confirmation))) return
    const rows: ImportResult[] = []
    for await (const row of new TableImport(connection).into(broker, files)) rows.push(row)
    if (json) await printJson(io, rows)
    else {
      const cells = rows.map(({ kind, name, result, detail }) => [kind, name, result, detail])
      if (rows.length > 0) await print(io, formatTable(['type', 'name', 'result', 'detail'], cells))
      printStatus(io, summary(rows))
    }
    checkImported(rows)
  })
}

export function checkImported(rows: readonly ImportResult[]): void {
  const failed = rows.filter(({ result }) => result === 'failed')
  if (failed.length > 0) {
    throw new Error(`${failed.length} of ${rows.length} entries failed to import; first error: ${failed[0]?.detail}`)
  }
}

export function summary(rows: readonly ImportResult[]): string {
  const results = ['created', 'changed', 'unchanged', 'skipped'] as const
  return results.map((result) => `${rows.filter((row) => row.result === result).length} ${result}`).join(', ')
}
