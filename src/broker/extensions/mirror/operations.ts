/**
 * The operations of mirrors (docs/operations/mirroring.md): those of the target, and those that it calls in a RaftMQ
 * source.
 */
import { mirrorSourceContracts } from '../../../domain/contracts/mirror-source.ts'
import { mirrorContracts } from '../../../domain/contracts/mirrors.ts'
import { defineOperations, type Handlers, operation, query } from '../../foundation/api/operation.ts'
import { onCluster } from '../../foundation/api/permissions.ts'

const toRead = { runsOn: 'leader', permissions: onCluster('Get') } as const
/** Needs permission on the whole cluster, because a mirror can write any topic, and a fence can close and read any. */
const toChange = { ...toRead, permissions: onCluster('Update'), needsAdminAccount: true } as const

export const mirrorOperations = defineOperations({
  inspectMirrorSource: query({
    ...mirrorContracts.inspectMirrorSource,
    ...toChange,
    audit: () => undefined,
  }),
  setMirror: operation({
    ...mirrorContracts.setMirror,
    ...toChange,
    expires: 'withTerm',
    audit: ({ name, source, topics }) => ['mirror set', { mirror: name, source: source.namesrvs, topics }],
  }),
  deleteMirror: operation({
    ...mirrorContracts.deleteMirror,
    ...toChange,
    expires: 'withTerm',
    audit: ({ name }) => ['mirror deleted', { mirror: name }],
  }),
  listMirrors: query({ ...mirrorContracts.listMirrors, ...toRead }),
  checkMirrorPromotion: query({ ...mirrorContracts.checkMirrorPromotion, ...toRead }),
  promoteMirror: operation({
    ...mirrorContracts.promoteMirror,
    ...toChange,
    expires: 'withTerm',
    audit: ({ name, force = false }) => ['mirror promotion requested', { mirror: name, force }],
  }),
  cancelMirrorPromotion: operation({
    ...mirrorContracts.cancelMirrorPromotion,
    ...toChange,
    expires: 'withTerm',
    audit: ({ name }) => ['mirror promotion cancelled', { mirror: name }],
  }),
  resyncMirror: operation({
    ...mirrorContracts.resyncMirror,
    ...toChange,
    expires: 'withTerm',
    audit: ({ name, topic, isDryRun }) =>
      isDryRun === true ? undefined : ['mirror resynced', { mirror: name, topic }],
  }),

  describeMirrorSource: query({ ...mirrorSourceContracts.describeMirrorSource, ...toRead }),
  getQueueGaps: query({ ...mirrorSourceContracts.getQueueGaps, ...toRead }),
  fenceTopics: operation({
    ...mirrorSourceContracts.fenceTopics,
    ...toChange,
    expires: 'withTerm',
    audit: ({ name, topics, isDryRun }) =>
      isDryRun === true ? undefined : ['topics fenced', { mirror: name, topics }],
    flushes: 'handler',
  }),
  unfenceTopics: operation({
    ...mirrorContracts.unfenceTopics,
    ...toChange,
    expires: 'withTerm',
    audit: ({ name }) => ['topics unfenced', { mirror: name }],
    flushes: 'handler',
  }),
  readFencedPending: query({
    ...mirrorSourceContracts.readFencedPending,
    ...toChange,
    audit: () => undefined,
  }),
  retireFencedPending: operation({
    ...mirrorSourceContracts.retireFencedPending,
    ...toChange,
    expires: 'withTerm',
    audit: ({ id }) => ['pending messages of fenced topics dropped', { fence: id }],
    flushes: 'handler',
  }),
})

export type MirrorHandlers = Handlers<typeof mirrorOperations>
