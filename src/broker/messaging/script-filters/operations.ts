/** The operations of script filters. */
import { scriptFilterContracts } from '../../../domain/contracts/script-filters.ts'
import { createHash } from 'node:crypto'
import { defineOperations, type Handlers, operation, query } from '../../foundation/api/operation.ts'
import { onCluster, onGroup, onNamed } from '../../foundation/api/permissions.ts'

export const scriptFilterOperations = defineOperations({
  setScriptFilter: operation({
    ...scriptFilterContracts.setScriptFilter,
    runsOn: 'leader',
    expires: 'withTerm',
    // SUB is enough for other changes to a group, but must not allow running code on the broker.
    needsAdminAccount: true,
    permissions: onNamed('Update'),
    audit: ({ group, source }) => [
      'script filter set',
      { group, sha256: createHash('sha256').update(source).digest('hex') },
    ],
  }),
  deleteScriptFilter: operation({
    ...scriptFilterContracts.deleteScriptFilter,
    runsOn: 'leader',
    expires: 'withTerm',
    needsAdminAccount: true,
    permissions: onNamed('Update'),
    audit: ({ group }) => ['script filter deleted', { group }],
  }),
  listScriptFilters: query({
    ...scriptFilterContracts.listScriptFilters,
    runsOn: 'leader',
    staleReads: 'readOnlyLeader',
    permissions: ({ group }, clusterName) =>
      group === undefined ? onCluster('Get')(undefined, clusterName) : onGroup(group, 'Get', 'Update'),
  }),
})

export type ScriptFilterHandlers = Handlers<typeof scriptFilterOperations>
