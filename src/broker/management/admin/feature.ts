/**
 * What `mqadmin`, the CLI and the console ask about clients, topics, groups, offsets, messages, budgets and this node.
 */
import { defineFeature } from '../../foundation/api/feature.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { retryReaders } from '../../messaging/consume/retry-topics.ts'
import { intercept } from '../../foundation/api/operation.ts'
import { consumeOperations } from '../../messaging/consume/operations.ts'
import { type ClientAdminDeps, clientAdminHandlers } from './clients.ts'
import { groupProgressHandlers } from './group-progress.ts'
import { groupAdminHandlers } from './groups.ts'
import { listDeletionHandlers } from './list-deletions.ts'
import { lookupByPull, type MessageAdminDeps, messageAdminHandlers } from './messages.ts'
import { type NodeAdminDeps, nodeAdminHandlers } from './node.ts'
import { offsetReportHandlers, offsetResetHandlers } from './offsets.ts'
import { adminOperations } from './operations.ts'
import { pendingMessageHandlers } from './pending-messages.ts'
import { topicChangeHandlers, topicReportHandlers } from './topics.ts'
import { usageAdminHandlers } from './usage.ts'

type AdminDeps = ClientAdminDeps & MessageAdminDeps & NodeAdminDeps

const { commitOffset } = consumeOperations

export const adminFeature = defineFeature({
  directory: 'management/admin',
  operations: adminOperations,
  services(deps: Foundation) {
    deps.authorizer.retryReaders = (topic) => retryReaders(deps, topic)
    return {}
  },
  handlers: (deps: AdminDeps) => ({
    ...clientAdminHandlers(deps),
    ...topicChangeHandlers(deps),
    ...topicReportHandlers(deps),
    ...groupAdminHandlers(deps),
    ...groupProgressHandlers(deps),
    ...listDeletionHandlers(deps),
    ...offsetResetHandlers(deps),
    ...offsetReportHandlers(deps),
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
