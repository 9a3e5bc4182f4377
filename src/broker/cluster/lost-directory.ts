/** The messages that a node set aside, read from its data folder: for commands that work where the node ran. */
import { storeErrors } from '../../store/common/errors.ts'
import { DataFolder } from '../../store/directory/data-directory.ts'
import { LostMessages } from '../../store/recovery/lost-messages.ts'
import { nodeFileSystem } from '../../store/fs/node-file-system.ts'

/**
 * `dataFolder`: storePathRootDir of the node. Errors: `STORE_NOT_DATA_DIRECTORY` where no node has its data. What was set aside is
 * shown also where the identity is damaged or gone.
 */
export async function lostMessagesIn(dataFolder: string): Promise<LostMessages> {
  const found = await Promise.all(['identity', 'lost'].map((name) => nodeFileSystem.stat(`${dataFolder}/${name}`)))
  if (found.every((file) => file === undefined)) {
    const message = `${dataFolder} is no data folder of a node (its storePathRootDir): there is no file identity in it`
    throw storeErrors.create('STORE_NOT_DATA_DIRECTORY', message)
  }
  return new LostMessages(nodeFileSystem, `${dataFolder}/lost`)
}

/** The group (`dLegerGroup`) whose node has its data there; undefined where the identity is damaged or gone. */
export async function groupOfFolder(dataFolder: string): Promise<string | undefined> {
  const owner = await DataFolder.ownerOf(nodeFileSystem, dataFolder).catch(() => undefined)
  return owner?.group
}
