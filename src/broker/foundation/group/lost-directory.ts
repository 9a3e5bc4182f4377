/** Opens a node's quarantined messages from its data directory, for CLI commands that run on the node's host. */
import { DataDirectory, LostMessages, nodeFileSystem, rejectRocketMqStore, storeErrors } from '../../../store/index.ts'

/**
 * `dataDirectory` is the node's storePathRootDir. Works even if the identity file is corrupt or missing. Throws
 * `STORE_ROCKETMQ` or `STORE_NOT_DATA_DIRECTORY` if the path is not a data directory.
 */
export async function lostMessagesIn(dataDirectory: string): Promise<LostMessages> {
  await rejectRocketMqStore(nodeFileSystem, dataDirectory)
  const found = await Promise.all(['identity', 'lost'].map((name) => nodeFileSystem.stat(`${dataDirectory}/${name}`)))
  if (found.every((file) => file === undefined)) {
    const message = `${dataDirectory} is not a node's data directory (storePathRootDir): it has no identity file`
    throw storeErrors.create('STORE_NOT_DATA_DIRECTORY', message)
  }
  return new LostMessages(nodeFileSystem, `${dataDirectory}/lost`)
}

/** The group (`dLegerGroup`) that owns the data directory, or undefined if the identity file is corrupt or missing. */
export async function groupOfDirectory(dataDirectory: string): Promise<string | undefined> {
  const owner = await DataDirectory.ownerOf(nodeFileSystem, dataDirectory).catch(() => undefined)
  return owner?.group
}
