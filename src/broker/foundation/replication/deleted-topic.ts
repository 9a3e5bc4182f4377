import { topicCommands } from '../metadata/topics.ts'
import type { Command } from '../common/ports.ts'

/** The topic that `command` deletes, if any. */
export const deletedTopic = (command: Command | undefined): string | undefined =>
  topicCommands.delete.argsOf(command)?.name
