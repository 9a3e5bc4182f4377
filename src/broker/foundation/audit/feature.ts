/** The audit log of administrative changes, and their tickets. */
import { defineFeature } from '../api/feature.ts'
import type { Base } from '../base/base.ts'
import { Tickets, type TicketsDeps } from '../tickets/tickets.ts'
import { Auditor, type AuditorDeps } from './auditor.ts'
import { auditOperations } from './operations.ts'
import { auditCommands, AuditTable } from './table.ts'

export interface AuditHandlerDeps extends Base {
  readonly auditEntries: AuditTable
}

export const auditFeature = defineFeature({
  directory: 'foundation/audit',
  operations: auditOperations,
  tables: () => ({ auditEntries: new AuditTable() }),
  services: (deps: AuditorDeps & TicketsDeps) => ({
    auditor: deps.listen(new Auditor(deps)),
    tickets: new Tickets(deps),
  }),
  handlers: ({ auditEntries, proposals, leadership, clock }: AuditHandlerDeps) => ({
    async listAuditEntries(query) {
      await leadership.readBarrier()
      return auditEntries.list(query, clock)
    },
    async putAuditEntry(row) {
      await proposals.command(auditCommands.put(row))
    },
  }),
})
