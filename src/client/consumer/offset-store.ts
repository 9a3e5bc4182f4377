/** Offset storage: on the broker in cluster mode, in a local file in broadcast mode. */
import { existsSync } from 'node:fs'
import { open, readFile, rename, rm } from 'node:fs/promises'
import { dirname } from 'node:path'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import { makeDirectory, syncDirectory } from '../../lib/directories.ts'
import { PRIVATE_FILE } from '../../lib/private-files.ts'
import { queryOffset, updateOffset } from '../core/broker-client.ts'
import type { ClientCore } from '../core/client-core.ts'
import { clientErrors } from '../core/errors.ts'
import { queueKey, type MessageQueue } from '../core/message-queue.ts'
import type { ResolvedGroupOptions } from './group-options.ts'

export interface OffsetStore {
  /** Returns the committed queue offset, or undefined if the group has not committed one. */
  read(queue: MessageQueue, signal?: AbortSignal): Promise<number | undefined>
  /** Stores the offsets. Attempts all of them, then rejects with the first failure, if any. */
  commit(offsets: readonly QueueOffset[], signal?: AbortSignal): Promise<void>
}

export interface QueueOffset {
  readonly queue: MessageQueue
  readonly queueOffset: number
}

export function offsetStoreOf(core: ClientCore, options: ResolvedGroupOptions): OffsetStore {
  const { model, offsetFile, group, requestTimeoutMs } = options
  return model === 'broadcast' ? localOffsetStore(offsetFile, core) : clusterOffsetStore(core, group, requestTimeoutMs)
}

/** Broker-side store, shared by the group (RocketMQ RemoteBrokerOffsetStore). */
function clusterOffsetStore(core: ClientCore, group: string, timeoutMs: number): OffsetStore {
  return {
    read(queue, signal) {
      const call = (address: string, options: object): Promise<number | undefined> =>
        queryOffset(core.invoke, address, { group, queue }, options)
      return core.callLeader(queue, call, { timeoutMs, signal, isRead: true })
    },
    async commit(offsets, signal) {
      const results = await Promise.allSettled(
        offsets.map(({ queue, queueOffset }) =>
          core.callLeader(
            queue,
            (address, options) => updateOffset(core.invoke, address, { group, queue, queueOffset }, options),
            { timeoutMs, signal },
          ),
        ),
      )
      for (const result of results) if (result.status === 'rejected') throw result.reason
    },
  }
}

// Local store for broadcast consumers (RocketMQ LocalFileOffsetStore). Each commit writes a temporary file, fsyncs it
// and renames it over the old one, so a crash leaves either the old or the new offsets. Format:
//
//     { "version": 1, "offsets": { "topic@broker@queueId": 42 } }

const VERSION = 1

/**
 * `owner` makes the temporary file name unique, in case two members share a path. `read` and `commit` throw
 * `CLIENT_OFFSET_FILE`.
 */
export function localOffsetStore(path: string, owner: { readonly clientId: string } = { clientId: '' }): OffsetStore {
  const temporary = `${path}.${owner.clientId.replaceAll(/[^\w.-]/g, '_')}.tmp`
  let loaded: Promise<Map<string, number>> | undefined
  /** The topics of earlier runs. Queues that were added to them since are read from their start. */
  const consumedTopics = new Set<string>()
  /** Serializes writes so that renames cannot race. */
  let writing: Promise<void> = Promise.resolve()

  /** Loads the file once, so that concurrent callers share one table. */
  const table = async (): Promise<Map<string, number>> => {
    loaded ??= load(path).then((offsets) => {
      for (const key of offsets.keys()) consumedTopics.add(key.slice(0, key.indexOf('@')))
      return offsets
    })
    try {
      return await loaded
    } catch (error) {
      loaded = undefined
      throw error
    }
  }

  return {
    async read(queue) {
      return (await table()).get(queueKey(queue)) ?? (consumedTopics.has(queue.topic) ? 0 : undefined)
    },
    async commit(changes) {
      const offsets = await table()
      for (const { queue, queueOffset } of changes) offsets.set(queueKey(queue), queueOffset)
      const write = writing.then(() => save({ path, temporary }, offsets))
      writing = write.catch(() => undefined)
      await write
    },
  }
}

async function load(path: string): Promise<Map<string, number>> {
  let text: string
  try {
    text = await readFile(path, 'utf8')
  } catch (error) {
    if (errorCode(error) === 'ENOENT') return new Map()
    throw clientErrors.create('CLIENT_OFFSET_FILE', `${path}: ${errorMessage(error)}`, error)
  }
  const offsets = parse(text)
  if (offsets === undefined) {
    throw clientErrors.create(
      'CLIENT_OFFSET_FILE',
      `${path} is not a valid offset file; delete it to reset the offsets`,
    )
  }
  return offsets
}

function parse(text: string): Map<string, number> | undefined {
  let value: unknown
  try {
    value = JSON.parse(text)
  } catch {
    return undefined
  }
  if (typeof value !== 'object' || value === null || !('version' in value) || !('offsets' in value)) return undefined
  const { version, offsets } = value
  if (version !== VERSION || typeof offsets !== 'object' || offsets === null) return undefined
  const rows = new Map<string, number>()
  for (const [key, queueOffset] of Object.entries(offsets)) {
    if (typeof queueOffset !== 'number' || !Number.isSafeInteger(queueOffset) || queueOffset < 0) return undefined
    rows.set(key, queueOffset)
  }
  return rows
}

async function save(
  { path, temporary }: { readonly path: string; readonly temporary: string },
  offsets: ReadonlyMap<string, number>,
): Promise<void> {
  const text = JSON.stringify({ version: VERSION, offsets: Object.fromEntries(offsets) })
  try {
    makeDirectory(dirname(path))
    const isNew = !existsSync(path)
    const file = await open(temporary, 'w', PRIVATE_FILE)
    try {
      await file.writeFile(text)
      await file.datasync()
    } finally {
      await file.close()
    }
    await rename(temporary, path)
    // Only the creation of the file must be durable: without the file, a consumer starts at the end of each queue and skips
    // messages, whereas losing a later save only causes redeliveries.
    if (isNew) syncDirectory(dirname(path))
  } catch (error) {
    await rm(temporary, { force: true }).catch(() => undefined)
    throw clientErrors.create('CLIENT_OFFSET_FILE', `${path}: ${errorMessage(error)}`, error)
  }
}
