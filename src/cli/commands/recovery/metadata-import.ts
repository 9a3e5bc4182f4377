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

interface ImportFlags extends ClientFlags {
  readonly broker: string
}

export function addImportCommand(parent: Command, io: ClientIo): void {
  clientCommand(
    parent,
    'import',
    'Import topics.json, subscriptionGroup.json and consumerOffset.json (or their .bak copies) from RocketMQ 4.x or 5.x, ' +
      'and the users.json of an export. ' +
      'The import is idempotent and reports the result of every entry.',
  )
    .summary('read the files into a broker group')
    .argument('<files...>', 'files from store/config; the type of each is detected from its content')
    .requiredOption('--broker <name>', 'destination broker group, for example broker-a')
    .action((paths: readonly string[], flags: ImportFlags) => importFiles(paths, flags, io))
}

async function importFiles(
  paths: readonly string[],
  { broker, json = false, ...flags }: ImportFlags,
  io: ClientIo,
): Promise<void> {
  const files = await Promise.all(paths.map(async (path) => ({ name: path, text: await readFile(path) })))
  await withConnection(flags, io, async (connection) => {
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
  if (failed.length > 0)
    throw new Error(`${failed.length} of ${rows.length} entries failed to import; first error: ${failed[0]?.detail}`)
}

export function summary(rows: readonly ImportResult[]): string {
  const results = ['created', 'changed', 'unchanged', 'skipped'] as const
  return results.map((result) => `${rows.filter((row) => row.result === result).length} ${result}`).join(', ')
}
