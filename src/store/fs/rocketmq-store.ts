/** Recognizes the store of a RocketMQ broker, which uses the same default path and some of the same file names. */
import { basename, dirname, normalize } from 'node:path'
import { errorCode } from '../../lib/errors.ts'
import { storeErrors } from '../common/errors.ts'
import { type FileSystem, readExactly } from './file-system.ts'
import { tolerantReader } from './tolerant-read.ts'

/**
 * Files and directories that RocketMQ creates at the top of its store (StorePathConfigHelper), some of them before it
 * stores a message. RaftMQ's `lock` is a directory.
 */
const FILES = /^(?:lock|abort|checkpoint|timerwheel|epochFileCheckpoint|brokerIdentity)$/
const DIRECTORIES = /^(?:consumequeue|consumequeue_ext|batchconsumequeue|timerlog)$/
/** DLedger keeps its segments in `dledger-<id>/data`. */
const DLEDGER_DIRECTORY = /^dledger-/
/** Directories that belong to RocketMQ if their parent is its store. */
const SUBDIRECTORIES =
  /^(?:commitlog|config|index|compaction|rocksdbstore|timerlog|(?:batch)?consumequeue.*|dledger-.*)$/
const SEGMENT = /^\d{20}$/

/** MessageDecoder.MESSAGE_MAGIC_CODE and MESSAGE_MAGIC_CODE_V2, at byte 4 of a record. */
const RECORD_MAGIC_CODES: ReadonlySet<number> = new Set([0xdaa320a7, 0xdaa320ab])
/** A DLedger entry begins with this number and has its own offset at byte 24 (DLedgerEntryCoder). */
const DLEDGER_MAGIC = 1
const HEAD_BYTES = 32
const FRAME_MAGIC = 'RMQ1'

/**
 * Rejects with `STORE_ROCKETMQ` if the directory is a RocketMQ store, or one of its directories. It only reads, and
 * must precede anything that locks, creates or changes the directory. The directory need not exist.
 */
export async function rejectRocketMqStore(fileSystem: FileSystem, directory: string): Promise<void> {
  const candidates = [directory]
  for (let path = normalize(directory); path !== dirname(path); path = dirname(path)) {
    if (SUBDIRECTORIES.test(basename(path))) candidates.push(dirname(path))
  }
  for (const candidate of candidates) {
    const evidence = await rocketMqFileIn(fileSystem, candidate)
    if (evidence === undefined) continue
    throw storeErrors.create(
      'STORE_ROCKETMQ',
      `${directory} belongs to a RocketMQ store, which RaftMQ cannot use (found ${evidence}); nothing was modified. ` +
        'Choose another directory (for a broker, storePathRootDir and storePathCommitLog); to convert the store, see raftmq migrate --help',
    )
  }
}

async function rocketMqFileIn(fileSystem: FileSystem, directory: string): Promise<string | undefined> {
  const names = await namesIn(fileSystem, directory)
  // A directory with an identity is RaftMQ's, even if a RocketMQ broker that was started in it by mistake left files
  // there.
  if (names.includes('identity')) return undefined
  for (const name of names) {
    const path = `${directory}/${name}`
    if (DIRECTORIES.test(name)) return path
    if (FILES.test(name) && (await fileSystem.stat(path))?.isDirectory === false) return path
    if (DLEDGER_DIRECTORY.test(name) && (await fileSystem.stat(`${path}/data`)) !== undefined) return path
  }
  if (names.includes('config') && (await fileSystem.stat(`${directory}/config/delayOffset.json`)) !== undefined) {
    return `${directory}/config/delayOffset.json`
  }
  const segment = names.find((name) => SEGMENT.test(name))
  if (segment !== undefined && (await isRocketMqSegment(fileSystem, directory, segment))) {
    return `${directory}/${segment}`
  }
  return names.includes('commitlog') ? rocketMqFileIn(fileSystem, `${directory}/commitlog`) : undefined
}

/** Empty if the path is not a readable directory. The code that later opens the directory reports that error. */
function namesIn(fileSystem: FileSystem, directory: string): Promise<readonly string[]> {
  return fileSystem.readdir(directory).catch((error: unknown) => {
    if (['ENOENT', 'ENOTDIR', 'EACCES'].includes(errorCode(error) ?? '')) return []
    throw error
  })
}

async function isRocketMqSegment(fileSystem: FileSystem, directory: string, name: string): Promise<boolean> {
  // A running node may delete the segment at any time.
  await using file = await fileSystem.open(`${directory}/${name}`, 'read').catch((error: unknown) => {
    if (errorCode(error) !== 'ENOENT') throw error
    return undefined
  })
  const head = file && (await readExactly(tolerantReader(file), 0, HEAD_BYTES))
  if (head === undefined || head.toString('latin1', 0, 4) === FRAME_MAGIC) return false
  if (RECORD_MAGIC_CODES.has(head.readUInt32BE(4))) return true
  return head.readUInt32BE(0) === DLEDGER_MAGIC && head.readBigUInt64BE(24) === BigInt(name)
}
