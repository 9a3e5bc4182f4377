/** The location of a backup: a file, or an object store. */
import { statSync } from 'node:fs'
import { Option } from 'commander'
import type { ExternalMessages } from '../../broker/foundation/maintenance/backups.ts'
import type { ObjectStore } from '../../object-store/object-store.ts'
import { openObjectStore } from '../../object-store/open.ts'
import { type ClientIo, pluralize, printStatus } from './client-io.ts'

export const STORE_HELP = 'a directory, or s3://BUCKET/PREFIX[?endpoint=URL]'

export const chainOption = (): Option => new Option('--chain <name>', 'use only this chain of the store')

/** Whether `location` is a URL, ends with a slash or is an existing directory. */
export const isStore = (location: string): boolean =>
  /^\w{2,}:\/|\/$/.test(location) || statSync(location, { throwIfNoEntry: false })?.isDirectory() === true

/** Says which messages a backup does not contain. A backup of feature level 1 does not record them. */
export function noteExternal(
  io: ClientIo,
  broker: string,
  { externalMessages, externalStore }: ExternalMessages,
): void {
  if (externalMessages === 0) return
  printStatus(
    io,
    externalMessages === undefined
      ? `note: if ${broker} has tiered topics, their messages that had left the log are not in the backup, and were not checked`
      : `warning: the backup of ${broker} depends on tiered storage for ${pluralize(externalMessages, 'message')} that had left the log; ` +
          `the objects in ${externalStore} were neither copied nor checked`,
  )
}

export async function withStore<T>(url: string, use: (store: ObjectStore) => Promise<T>): Promise<T> {
  const store = await openObjectStore(url)
  try {
    return await use(store)
  } finally {
    store.close()
  }
}
