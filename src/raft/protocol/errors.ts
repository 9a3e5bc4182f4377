import { defineErrors } from '../../lib/errors.ts'

/** Error codes of the Raft module. */
export const raftErrors = defineErrors({
  RAFT_NOT_LEADER: {
    retriable: true,
    doc: 'This node is not the leader, or lost leadership before the request completed.',
  },
  RAFT_BUSY: { retriable: true, doc: 'Too many requests are pending.' },
  RAFT_TRANSFERRING: { retriable: true, doc: 'A leadership transfer is in progress.' },
  RAFT_TRANSFER_FAILED: { retriable: true, doc: 'The target of a leadership transfer did not take over in time.' },
  RAFT_BAD_TARGET: {
    retriable: false,
    doc: 'The target of a leadership transfer must be another voter that has completed initial sync.',
  },
  RAFT_CHANGE_UNDERWAY: {
    retriable: true,
    doc: 'Another membership change is in progress, or the leader has not yet committed an entry of its term.',
  },
  RAFT_TOO_MANY_MEMBERS: {
    retriable: false,
    doc: 'The group would exceed 15 members, or its removed ids would exceed 200 ranges.',
  },
  RAFT_ID_USED: {
    retriable: false,
    doc: 'The node id is in use or was removed earlier. Ids are never reused; choose a new one.',
  },
  RAFT_NOT_CAUGHT_UP: {
    retriable: true,
    doc: 'A learner can be promoted only when it is reachable and has nearly caught up.',
  },
  RAFT_WOULD_LOSE_QUORUM: {
    retriable: true,
    doc: 'The reachable members do not form a quorum of both the current and the new membership.',
  },
  RAFT_UNKNOWN_MEMBER: { retriable: false, doc: 'The group has no member with this id.' },
  RAFT_STOPPED: { retriable: false, doc: 'The replica is stopped.' },
  RAFT_BAD_CONFIG: { retriable: false, doc: 'A Raft option has an invalid value.' },
  RAFT_BAD_ENTRIES: {
    retriable: true,
    doc: 'Entries received from a peer are corrupt or do not match their message header.',
  },
  RAFT_LOG_FULL: { retriable: true, doc: 'The disk has no space for more entries or for a snapshot.' },
  RAFT_SNAPSHOT_ABORTED: { retriable: true, doc: 'A snapshot transfer was aborted. The existing log is unchanged.' },
  RAFT_OTHER_CLUSTER: { retriable: false, doc: 'The log and the hard state belong to different clusters.' },
})
