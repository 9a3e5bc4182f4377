import { reportContracts } from '../../../domain/contracts/reports.ts'
import { defineOperations, query } from '../../foundation/api/operation.ts'
import { byHandler } from '../../foundation/api/permissions.ts'

export const diagnosisOperations = defineOperations({
  diagnoseGroups: query({
    ...reportContracts.diagnoseGroups,
    runsOn: 'leader',
    staleReads: 'readOnlyLeader',
    ...byHandler('Get on each group and its topics; without `groups`, Get on the cluster'),
  }),
})
