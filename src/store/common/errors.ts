import { defineErrors, errorCode, errorMessage, RaftmqError } from '../../lib/errors.ts'

/** Error codes of the store. */
export const storeErrors = defineErrors({
  STORE_LOCKED: {
    doc: 'Another process is using the data directory. Stop it, or give this node its own directory.',
    retriable: false,
  },
  STORE_WRONG_OWNER: {
    doc: 'The data directory belongs to another node, group or cluster. Use another directory, or configure the name recorded in it. Without brokerName, the group name defaults to the host name.',
    retriable: false,
  },
  STORE_NOT_DATA_DIRECTORY: {
    doc: "The path is not a node's data directory. Use the storePathRootDir of the node's configuration file.",
    retriable: false,
  },
  STORE_ROCKETMQ: {
    doc: 'The directory has a RocketMQ store. Nothing was modified. Use another directory, and `raftmq migrate` to convert the data.',
    retriable: false,
  },
  STORE_MIGRATION_INCOMPLETE: {
    doc: '`raftmq migrate` is still filling the data directory, or was interrupted. Run it again, or empty the directory.',
    retriable: false,
  },
  STORE_IDENTITY_MISSING: {
    doc: 'The directory contains data but no `identity` file. Nothing was modified. If the node has peers, move the directory away and it will resync.',
    retriable: false,
  },
  STORE_NEWER_FORMAT: {
    doc: 'The data directory has an unknown format, and is left unchanged. Run the version that wrote it.',
    retriable: false,
  },
  STORE_SLOTS_CORRUPT: {
    doc: 'Both copies of a critical metadata file are corrupt. The node needs a resync. If it is the identity, move the directory away first, as for a slave.',
    retriable: false,
  },
  STORE_FILE_MISSING: {
    doc: 'A required file is missing from the data directory. The node needs a resync.',
    retriable: false,
  },
  STORE_FILE_OUTDATED: {
    doc: 'A file is older than the rest of the data directory. The node needs a resync.',
    retriable: false,
  },
  STORE_TABLES_LOST: {
    doc: 'Topics, groups and offsets are corrupt or missing, and the log has been compacted too far to rebuild them. The node needs a resync. Restore a single broker from a backup, or keep its messages with `raftmq recover --force-single-node`.',
    retriable: false,
  },
  STORE_SEGMENT_MISSING: {
    doc: 'A CommitLog segment is missing. The node needs a resync.',
    retriable: false,
  },
  STORE_LOG_MISSING: {
    doc: 'The CommitLog directory of an initialized node is empty. Check storePathCommitLog and that its disk is mounted. If the log is lost and the node has peers, move the data directory away and it will resync from them.',
    retriable: false,
  },
  STORE_SEGMENT_LENGTH: {
    doc: 'A CommitLog segment has the wrong length. The node needs a resync.',
    retriable: false,
  },
  STORE_UNREADABLE: {
    doc: 'Stored data is too corrupt for the node to run safely. The node needs a resync.',
    retriable: false,
  },
  STORE_CORRUPT: {
    doc: 'Log entries are corrupt on disk. They are not served until they are repaired from a peer.',
    retriable: true,
  },
  STORE_INDEX_CORRUPT: {
    doc: 'The key index is corrupt. To rebuild it, stop the node, delete `derived/checkpoint` and start it.',
    retriable: false,
  },
  STORE_LOST: {
    doc: 'The message is corrupt and no replica has a valid copy. Consumers skip it.',
    retriable: false,
  },
  STORE_SYNC_FAILED: {
    doc: 'An fsync failed, so the contents of the disk are unknown. The node stops.',
    retriable: false,
  },
  STORE_WRITE_FAILED: {
    doc: 'A write failed for a reason other than a full disk. The node stops.',
    retriable: false,
  },
  STORE_SNAPSHOT_CORRUPT: {
    doc: 'A snapshot is corrupt or incomplete and was not installed.',
    retriable: true,
  },
  STORE_CLOSED: {
    doc: 'The store is closed.',
    retriable: false,
  },
  RAFT_BAD_ENTRIES: {
    doc: 'Entries received from a peer are corrupt or do not match their message header. They are not stored.',
    retriable: true,
  },
})

/** Whether the error reports corrupt data, repairable or not. */
export function isCorruption(thrown: unknown): boolean {
  const code = errorCode(thrown)
  return code === 'STORE_CORRUPT' || code === 'STORE_LOST'
}

const DAMAGE_CODES: ReadonlySet<unknown> = new Set([
  'STORE_IDENTITY_MISSING',
  'STORE_SLOTS_CORRUPT',
  'STORE_FILE_MISSING',
  'STORE_FILE_OUTDATED',
  'STORE_TABLES_LOST',
  'STORE_SEGMENT_MISSING',
  'STORE_SEGMENT_LENGTH',
  'STORE_UNREADABLE',
  'STORE_SNAPSHOT_CORRUPT',
])

/**
 * Whether opening failed because files are corrupt or missing, so that only another copy of the data helps. An error
 * that wraps a cause reports a condition of the system instead, such as a full disk or a denied permission.
 */
export function isDamage(thrown: unknown): thrown is RaftmqError {
  return thrown instanceof RaftmqError && DAMAGE_CODES.has(thrown.code) && thrown.cause === undefined
}

/** Adds what an operator can do to an error that reports damage in `directories`. Returns other errors unchanged. */
export function withRemedy(thrown: unknown, directories: readonly string[]): unknown {
  if (!isDamage(thrown)) return thrown
  const outermost = directories.filter((path) => !directories.some((other) => path.startsWith(`${other}/`)))
  const remedy =
    `If other nodes have the data, move the contents of ${outermost.join(' and ')} away and start this node, which ` +
    'then copies it from them. Otherwise restore the directory from a backup'
  return new RaftmqError(thrown.code, `${thrown.message}. ${remedy}`, false)
}

/** Wraps a system error as `STORE_WRITE_FAILED`. Other errors are returned unchanged. */
export function asWriteFailure(thrown: unknown): Error {
  if (thrown instanceof Error && errorCode(thrown)?.startsWith('E') !== true) return thrown
  return storeErrors.create('STORE_WRITE_FAILED', `disk write failed: ${errorMessage(thrown)}`, thrown)
}

/** Runs an fsync of `what` and converts a failure to the fatal `STORE_SYNC_FAILED`. */
export async function syncOrFail(what: string, sync: () => Promise<void>): Promise<void> {
  try {
    await sync()
  } catch (cause) {
    throw storeErrors.create('STORE_SYNC_FAILED', `failed to sync ${what}: ${errorMessage(cause)}`, cause)
  }
}
