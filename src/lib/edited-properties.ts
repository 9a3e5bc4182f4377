import { PropertiesEditor } from 'properties-file/editor'
import { formatProperties } from './properties.ts'

/** Sets keys in a `.properties` text, preserving all other lines and comments. */
export function editProperties(text: string, changes: Iterable<readonly [key: string, value: string]>): string {
  if (text.trim() === '') return formatProperties(changes)
  // The editor would treat a trailing newline as an extra line.
  const editor = new PropertiesEditor(text.replace(/\r?\n$/, ''))
  for (const [key, value] of changes) editor.upsert(key, value)
  return `${editor.format()}\n`
}
