/** The operations of the audit log. None of them deletes an entry, and only nodes can add one. */
import { auditContracts } from '../../../domain/contracts/audit.ts'
import { defineOperations, operation, query } from '../api/operation.ts'
import { noPermissions, onCluster } from '../api/permissions.ts'
import { none } from '../api/shapes.ts'
import { AuditRow } from './table.ts'

export const auditOperations = defineOperations({
  listAuditEntries: query({
    ...auditContracts.listAuditEntries,
    runsOn: 'leader',
    staleReads: 'readOnlyLeader',
    permissions: onCluster('Get'),
  }),
  /** Stores an entry of a node that is not the leader. */
  putAuditEntry: operation({
    request: AuditRow,
    result: none,
    runsOn: 'leader',
    expires: 'never',
    isInternal: true,
    permissions: noPermissions,
  }),
})
