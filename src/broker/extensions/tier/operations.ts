/** The operation behind `raftmq tier release`. */
import { isBoolean, maybe, shape } from '../../../lib/guards.ts'
import * as field from '../../foundation/api/fields.ts'
import { defineOperations, operation } from '../../foundation/api/operation.ts'
import { onCluster } from '../../foundation/api/permissions.ts'
import { none } from '../../foundation/api/shapes.ts'

export const tierOperations = defineOperations({
  /** Lets this group delete the objects that only another writer, which no longer exists, has claimed. */
  releaseTierWriter: operation({
    request: shape({ writer: field.name, force: maybe(isBoolean) }),
    result: none,
    runsOn: 'leader',
    isPublic: true,
    permissions: onCluster('Update'),
    audit: ({ writer }) => ['claim on tiered storage released', { writer }],
  }),
})
