/** Any node answers for a message, so that a group without a leader can be examined. */
import { messageContracts } from '../../../domain/contracts/messages.ts'
import { defineOperations, query } from '../../foundation/api/operation.ts'
import { onGroup, onMessage, onTopic } from '../../foundation/api/permissions.ts'

export const statusOperations = defineOperations({
  getMessageStatus: query({
    ...messageContracts.getMessageStatus,
    runsOn: 'replica',
    permissions: ({ topic, group }) => [
      ...onMessage(topic, 'Get'),
      ...(group === undefined ? [] : onGroup(group, 'Get')),
    ],
  }),
  getCopyStatus: query({
    ...messageContracts.getCopyStatus,
    runsOn: 'replica',
    permissions: ({ topic, groups }) => [...onTopic(topic, 'Get'), ...groups.flatMap((group) => onGroup(group, 'Get'))],
  }),
})
