/**
 * Sizes up to which files, buffers and caches grow before their space is reused. No option changes them. The
 * endurance run lowers them in its own nodes, which would otherwise take hours to reach them
 * (`chaos/endurance/probe.ts`).
 */
export const FIXED_SIZES = {
  /** The checkpoint file is not compacted below this size. */
  checkpointRewriteBytes: 4 * 1024 * 1024,
  /** The memtable and the log file of each LevelDB database. This and the next are LevelDB's defaults. */
  levelWriteBufferBytes: 4 * 1024 * 1024,
  levelCacheBytes: 8 * 1024 * 1024,
  /** 64 blocks make a file of 43 MB. The number is part of the format of the key index. */
  keyBlocksPerFile: 64,
  /** The journal of changes to cluster-wide rows. When full, it takes about 4 MB. */
  changeJournalRows: 65_536,
  /** The POP consumers whose recent rate a leader remembers, at about 1 kB each. */
  popConsumers: 20_000,
  /** The attempt ids of ordered pops that a leader remembers, at about 1 kB each. */
  popAttemptIds: 20_000,
} as const
