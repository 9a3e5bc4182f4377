import { cpSync } from 'node:fs'

/** Copies a file or a directory. With a filter, `cpSync` also works under a non-ASCII path on Windows. */
export function copyTree(from: string, to: string, filter: (path: string) => boolean = () => true): void {
  cpSync(from, to, { recursive: true, filter })
}
