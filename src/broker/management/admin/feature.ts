/**
 * What `mqadmin`, the CLI and the console ask about clients, topics, groups, offsets, messages, budgets and this node.
 */
import { defineFeature } from '../../foundation/api/feature.ts'
import type { Authorizer } from '../../foundation/auth/authorizer.ts'
import { retryReaders, type RetryTables } from '../../messaging/consume/retry-topics.ts'
import { intercept } from '../../foundation/api/operation.ts'
import { consumeOperations } from '../../messaging/consume/operations.ts'
import { type ClientAdminDeps, clientAdminHandlers } from './clients.ts'
import { type GroupAdminDeps, groupAdminHandlers } from './groups.ts'
import { listDeletionHandlers } from './list-deletions.ts'
import { lookupByPull, type MessageAdminDeps, messageAdminHandlers } from './messages.ts'
import { type NodeAdminDeps, nodeAdminHandlers } from './node.ts'
import { type OffsetAdminDeps, offsetAdminHandlers } from './offsets.ts'
import { adminOperations } from './operations.ts'
import { pendingMessageHandlers, type PendingMessagesDeps } from './pending-messages.ts'
import { type TopicAdminDeps, topicAdminHandlers } from './topics.ts'
import { usageAdminHandlers } from './usage.ts'

type AdminDeps = ClientAdminDeps &
  TopicAdminDeps &
  GroupAdminDeps &
  OffsetAdminDeps &
  MessageAdminDeps &
  PendingMessagesDeps &
  NodeAdminDeps

const { commitOffset } = consumeOperations

export const adminFeature = defineFeature({
  directory: 'management/admin',
  operations: adminOperations,
  services(deps: RetryTables & { readonly authorizer: Authorizer }) {
    deps.authorizer.retryReaders = (topic) => retryReaders(deps, topic)
    return {}
  },
  handlers: (deps: AdminDeps) => ({
    ...clientAdminHandlers(deps),
    ...topicAdminHandlers(deps),
    ...groupAdminHandlers(deps),
    ...listDeletionHandlers(deps),
    ...offsetAdminHandlers(deps),
    ...messageAdminHandlers(deps),
    ...pendingMessageHandlers(deps),
    ...usageAdminHandlers(deps),
    ...nodeAdminHandlers(deps),
  }),
  interceptors: (deps) => [
    lookupByPull(deps),
    // The commit of a tool is an administrative change, unlike that of a consumer.
    intercept(commitOffset, (next) => (request, context, done) => {
      const isTool = context.principal.ticket !== undefined
      return next(request, isTool ? deps.tickets.admit(commitOffset, context, request) : context, done)
    }),
  ],
})
