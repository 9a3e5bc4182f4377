/** Where a message is (docs/operations/message-status.md). It has no replicated state. */
import { STATUS_GROUPS_MAX } from '../../../message/message-states.ts'
import { collectPaced } from '../../../lib/pacing.ts'
import type { MessageStatus } from '../../../message/status.ts'
import {
  groupNameError,
  isDlqTopic,
  isRetryTopic,
  isSendForbidden,
  isSystemGroup,
  isSystemTopic,
} from '../../../message/topic-name.ts'
import type { RequestContext } from '../../foundation/api/context.ts'
import { defineFeature } from '../../foundation/api/feature.ts'
import type { Handlers } from '../../foundation/api/operation.ts'
import { onGroup, onTopic, type Permission } from '../../foundation/api/permissions.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { Messaging } from '../../messaging/messaging.ts'
import { GroupStates, type GroupStatesDeps } from './group-states.ts'
import { statusOperations } from './operations.ts'
import { Search } from './search.ts'
import { type KeySearch, locate } from './stages.ts'
import { Witnesses } from './witnesses.ts'

/** The work of checking a permission (`pacing.ts`). */
const CHECK_UNITS = 5

function statusHandlers(deps: GroupStatesDeps): Handlers<typeof statusOperations> {
  const { authorizer, topics, offsets, clients, leadership, clock } = deps
  const states = new GroupStates(deps)
  const operation = statusOperations.getMessageStatus

  /** Resolves with whether this node's state is current. */
  const isCurrent = (): Promise<boolean> =>
    leadership.isReady
      ? leadership.readBarrier().then(
          () => true,
          () => false,
        )
      : Promise.resolve(false)

  const permitted = (context: RequestContext, names: Iterable<string>, required: (name: string) => Permission[]) =>
    collectPaced(
      clock,
      names,
      (name) => (authorizer.allows(operation, context, required(name)) ? name : undefined),
      CHECK_UNITS,
    )

  function searchedTopics(context: RequestContext, topic = ''): Promise<string[]> | string[] {
    if (isSendForbidden(topic) || isRetryTopic(topic)) {
      throw brokerError(
        'BROKER_INVALID_PARAMETER',
        `${topic} holds copies; name the topic that the message was sent to`,
      )
    }
    if (topic !== '') return [topic]
    const all = topics
      .namesWithPrefix('')
      .filter((name) => !isSystemTopic(name) && !isRetryTopic(name) && !isDlqTopic(name))
    return permitted(context, all, (name) => onTopic(name, 'Get'))
  }

  /**
   * The consumer groups to report for a topic. A group that the request names is reported if it exists, even if it does
   * not read the topic, because it may subscribe later.
   */
  function readersOf(context: RequestContext, topic: string, named: string | undefined): Promise<string[]> | string[] {
    const all = new Set([...offsets.groupsOfTopic(topic), ...clients.consumerGroups(topic)])
    if (named !== undefined) return all.has(named) || deps.groups.has(named) ? [named] : []
    const groups = [...all].filter((group) => !isSystemGroup(group) && groupNameError(group) === undefined)
    return permitted(context, groups.sort(), (group) => onGroup(group, 'Get'))
  }

  return {
    async getMessageStatus({ key, topic, group, maxCount }, context) {
      const isStale = !(await isCurrent())
      const search = new Search(deps, context)
      const mayRead: KeySearch['mayRead'] = (message, name) =>
        authorizer.allowsMessage(operation, context, message, onTopic(name, 'Get'))
      const query = { key, topics: await searchedTopics(context, topic), maxCount, mayRead }
      const { messages: located, ...limits } = await locate(deps, search, query)
      const readers = new Map<string, string[]>()
      const messages: MessageStatus[] = []
      for (const { status, message, record } of located) {
        const all = readers.get(status.topic) ?? (await readersOf(context, status.topic, group))
        readers.set(status.topic, all)
        const listed = all.slice(0, STATUS_GROUPS_MAX)
        const groups = message === undefined ? [] : await states.ofMessage(search, message, record, listed)
        messages.push({ ...status, groups, omittedGroups: message === undefined ? 0 : all.length - listed.length })
      }
      return { messages, isStale, ...limits }
    },

    async getCopyStatus({ topic, messageId: id, sinceMs: storedAtMs, groups }, context) {
      const isStale = !(await isCurrent())
      return { groups: await states.ofCopies(new Search(deps, context), { topic, id, storedAtMs }, groups), isStale }
    },
  }
}

export const messageStatusFeature = defineFeature({
  directory: 'management/message-status',
  operations: statusOperations,
  services: (deps: Messaging) => ({ witnesses: new Witnesses(deps) }),
  handlers: statusHandlers,
})
