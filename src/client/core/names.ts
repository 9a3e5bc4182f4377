/** Runtime validation of topic and group names. */
import { groupNameError, topicNameError } from '../../message/topic-name.ts'
import { clientErrors } from './errors.ts'

/** @throws `CLIENT_MESSAGE_ILLEGAL` */
export function checkTopicName(topic: string): void {
  const fault = typeof topic === 'string' ? topicNameError(topic) : `topic must be a string, got ${String(topic)}`
  if (fault !== undefined) throw clientErrors.create('CLIENT_MESSAGE_ILLEGAL', fault)
}

/** @throws `CLIENT_OPTION` */
export function checkGroupName(group: string): void {
  const fault = typeof group === 'string' ? groupNameError(group) : `group must be a string, got ${String(group)}`
  if (fault !== undefined) throw clientErrors.create('CLIENT_OPTION', fault)
}
