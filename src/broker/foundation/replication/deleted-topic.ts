import type { Command } from '../common/ports.ts'

/** The topic that `command` deletes, if any. */
export function deletedTopic(command: Command | undefined): string | undefined {
  if (command?.table !== 'topics' || command.op !== 'delete') return undefined
  const topic = command.args[0]
  return typeof topic === 'string' ? topic : undefined
}
