/** Transactional messages: pending half messages, and their commit or rollback. */
import { defineFeature } from '../../foundation/api/feature.ts'
import { transactionHandlers } from './handlers.ts'
import { transactionOperations } from './operations.ts'
import { PendingHalfMessages } from './pending-half-messages.ts'

export const transactionFeature = defineFeature({
  directory: 'messaging/transaction',
  operations: transactionOperations,
  tables: () => ({ halfMessages: new PendingHalfMessages() }),
  handlers: transactionHandlers,
})
