/** Rates and lags for lists and charts. Each operation concerns one broker group. */
import { reportContracts } from '../../../domain/contracts/reports.ts'
import { defineOperations, query } from '../../foundation/api/operation.ts'
import { byHandler, onGroup, onSubscription, onTopic } from '../../foundation/api/permissions.ts'

const report = { runsOn: 'leader', staleReads: 'readOnlyLeader' } as const

export const trafficOperations = defineOperations({
  getTrafficHistory: query({
    ...reportContracts.getTrafficHistory,
    ...report,
    permissions: ({ group, topics: names }) =>
      group === undefined
        ? names.flatMap((topic) => onTopic(topic, 'Get'))
        : [...onGroup(group, 'Get'), ...names.flatMap((topic) => onSubscription({ topic, group }, 'Get'))],
  }),
  summarizeGroups: query({
    ...reportContracts.summarizeGroups,
    ...report,
    ...byHandler('Get on each group and its topics'),
  }),
  summarizeTopics: query({ ...reportContracts.summarizeTopics, ...report, ...byHandler('Get on each topic') }),
})
