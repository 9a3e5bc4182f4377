/** How the groups of a cluster report the progress of a shard. */
import { isCount, literal, shape } from '../../../lib/guards.ts'
import { defineOperations, operation } from '../../foundation/api/operation.ts'
import { noPermissions } from '../../foundation/api/permissions.ts'
import { none } from '../../foundation/api/shapes.ts'

export const protocolStateOperations = defineOperations({
  /** Moves a shard to a later state. */
  reportShard: operation({
    request: shape({ id: isCount, state: literal('closing', 'consumed', 'deleted') }),
    result: none,
    runsOn: 'cluster',
    isInternal: true,
    permissions: noPermissions,
    flushes: 'caller',
  }),
})
