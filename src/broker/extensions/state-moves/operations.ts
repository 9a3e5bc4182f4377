/** The operations that find, report and move placements. */
import { Holder, PlacementName, placementContracts } from '../../../domain/contracts/placements.ts'
import { isTopicConfig } from '../../../domain/contracts/definitions.ts'
import { arrayOf, isBoolean, isCount, isString, maybe, shape } from '../../../lib/guards.ts'
import * as field from '../../foundation/api/fields.ts'
import { defineOperations, type Handlers, operation, query } from '../../foundation/api/operation.ts'
import { noPermissions, onCluster } from '../../foundation/api/permissions.ts'
import { none } from '../../foundation/api/shapes.ts'
import { CopyPosition } from '../../foundation/replication/queue-copier.ts'
import { Attempt } from '../protocol-state/attempts.ts'

const internal = { isInternal: true, permissions: noPermissions } as const
/** The target refuses the steps of any but the current move and attempt with `BROKER_ILLEGAL_OPERATION`. */
const move = { name: PlacementName, epoch: isCount, attempt: Attempt }

export const stateMoveOperations = defineOperations({
  place: operation({
    ...placementContracts.place,
    runsOn: 'cluster',
    expires: 'withTerm',
    needsAdminAccount: true,
    permissions: onCluster('Update'),
    audit: ({ name, brokerName }) => ['placement changed', { placement: name, brokerName }],
  }),

  listPlacements: query({
    ...placementContracts.listPlacements,
    runsOn: 'leader',
    staleReads: 'isolatedSlave',
    permissions: onCluster('Get'),
  }),

  /** The latest holder that this node knows of. Its name is empty until the group has joined a cluster. */
  findHolder: query({ request: shape({ name: PlacementName }), result: Holder, runsOn: 'replica', ...internal }),

  /** For gateways, which have no user with the permission for `describeCluster`. */
  listGroupStates: query({
    request: shape({}),
    result: shape({ groups: arrayOf(shape({ name: isString, state: isString })) }),
    runsOn: 'replica',
    ...internal,
  }),

  reportHolder: operation({
    request: shape({ name: PlacementName, brokerName: field.name, epoch: isCount, origin: field.name }),
    result: none,
    runsOn: 'cluster',
    expires: 'never',
    ...internal,
    flushes: 'caller',
  }),

  // The steps of a move, which its source calls on its target. Each is safe to repeat.

  /** Starts or resumes the move. `cursor` is the key of the last row that the target has imported. */
  beginPlacementMove: operation({
    request: shape(move),
    result: shape({ cursor: isString }),
    runsOn: 'leader',
    expires: 'never',
    ...internal,
    flushes: 'both',
  }),

  /** Creates or updates a topic. With `restartAt`, its queue is instead emptied and continues at that queue offset. */
  preparePlacedTopic: operation({
    /** `base` is that of `Recoveries.baseToHandOver`. */
    request: shape({
      ...move,
      config: isTopicConfig,
      owner: field.name,
      restartAt: maybe(isCount),
      base: maybe(isCount),
    }),
    result: CopyPosition,
    runsOn: 'leader',
    expires: 'never',
    ...internal,
    flushes: 'handler',
  }),

  /** Appends records to the copy of the topic. Returns false unless they start at the end of that copy. */
  copyPlacedMessages: operation({
    request: shape({
      ...move,
      topic: field.name,
      body: field.payload,
      /** The queue offsets that the records are from, if there are gaps between them. */
      span: maybe(shape({ from: isCount, next: isCount })),
    }),
    result: isBoolean,
    runsOn: 'leader',
    expires: 'never',
    ...internal,
    flushes: 'handler',
  }),

  /** Imports a `PagePart`. Returns false unless it is the part that the target expects next. */
  copyPlacedRows: operation({
    request: shape({ ...move, after: field.longText, position: isCount, isLast: isBoolean, bytes: field.payload }),
    result: isBoolean,
    runsOn: 'leader',
    expires: 'never',
    ...internal,
    flushes: 'both',
  }),

  /** The source has released the state, so the target may serve it. */
  completePlacementMove: operation({
    request: shape({ name: PlacementName, epoch: isCount }),
    result: none,
    runsOn: 'leader',
    expires: 'never',
    ...internal,
    flushes: 'both',
  }),
})

export type StateMoveHandlers = Handlers<typeof stateMoveOperations>
