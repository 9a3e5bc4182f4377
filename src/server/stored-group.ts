import { DataDirectory, nodeFileSystem } from '../store/index.ts'

/** The group that the data directory at `path` belongs to; undefined if it is new. Takes no lock. */
export async function storedGroup(path: string): Promise<string | undefined> {
  return (await DataDirectory.ownerOf(nodeFileSystem, path))?.group
}
