/** Offset storage: on the broker in cluster mode, in a local file in broadcast mode. */
import { existsSync } from 'node:fs'
import { open, readFile, rm } from 'node:fs/promises'
import { dirname } from 'node:path'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import { makeDirectory, syncDirectory } from '../../lib/directories.ts'
import { tryParseJson } from '../../lib/json.ts'
import { PRIVATE_FILE } from '../../lib/private-files.ts'
import { minOffset, queryOffset, searchOffset, updateOffset } from '../core/broker-client.ts'
import type { ClientCore } from '../core/client-core.ts'
import { clientErrors } from '../core/errors.ts'
import { queueKey, type MessageQueue } from '../core/message-queue.ts'
import type { ResolvedGroupOptions } from './group-options.ts'
import { rename } from '../../lib/platform.ts'

export interface OffsetStore {
  /** Returns the committed queue offset, or undefined if the group has not committed one. */
  read(queue: MessageQueue, signal?: AbortSignal): Promise<number | undefined>
  /** Attempts all offsets, then rejects with the first failure, or returns the queues in which a reset prevailed. */
  commit(offsets: readonly QueueOffset[], signal?: AbortSignal): Promise<readonly MessageQueue[] | void>
}

export interface QueueOffset {
  readonly queue: MessageQueue
  readonly queueOffset: number
  /** The broker's store time of a message that the queue had when this offset was valid, if one is known. */
  readonly storedMs?: number | undefined
}

/** Returns the start of the queue if all its messages were stored after `storedMs`, and otherwise undefined. */
type StartIfNewer = (queue: MessageQueue, storedMs: number, signal?: AbortSignal) => Promise<number | undefined>

export function offsetStoreOf(core: ClientCore, options: ResolvedGroupOptions): OffsetStore {
  const { model, offsetFile, group, requestTimeoutMs } = options
  if (model === 'cluster') return clusterOffsetStore(core, group, requestTimeoutMs)
  return localOffsetStore(offsetFile, core, (queue, storedMs, signal) =>
    core.callLeader(
      queue,
      async (address, limits) => {
        const newer = await searchOffset(core.invoke, address, { queue, timestampMs: storedMs + 1 }, limits)
        const start = await minOffset(core.invoke, address, queue, limits)
        return newer <= start ? start : undefined
      },
      { timeoutMs: requestTimeoutMs, signal, isRead: true },
    ),
  )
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
      return results.flatMap((result, at) => {
        if (result.status === 'rejected') throw result.reason
        return result.value ? [] : (offsets[at]?.queue ?? [])
      })
    },
  }
}

// Local store for broadcast consumers (RocketMQ LocalFileOffsetStore). Each commit writes a temporary file, fsyncs it
// and renames it over the old one, so a crash leaves either the old or the new offsets. Format:
//
//     { "version": 1, "offsets": { "topic@broker@queueId": 42 }, "storedMs": { "topic@broker@queueId": 1767225600000 } }
//
// No broker can reset this file when a topic is recreated, so `storedMs` serves to detect that: a queue whose messages
// are all newer is read from its start. That is also right if the older ones have expired.

const VERSION = 1

/** By queue key. */
interface Table {
  readonly offsets: Map<string, number>
  readonly storedMs: Map<string, number>
}

/**
 * `owner` makes the temporary file name unique, in case two members share a path. `read` and `commit` throw
 * `CLIENT_OFFSET_FILE`.
 */
export function localOffsetStore(
  path: string,
  owner: { readonly clientId: string } = { clientId: '' },
  startIfNewer?: StartIfNewer,
): OffsetStore {
  const temporary = `${path}.${owner.clientId.replaceAll(/[^\w.-]/g, '_')}.tmp`
  let loaded: Promise<Table> | undefined
  /** The topics of earlier runs. Queues that were added to them since are read from their start. */
  const consumedTopics = new Set<string>()
  /** Serializes writes so that renames cannot race. */
  let writing: Promise<void> = Promise.resolve()

  /** Loads the file once, so that concurrent callers share one table. */
  const table = async (): Promise<Table> => {
    loaded ??= load(path).then((rows) => {
      for (const key of rows.offsets.keys()) consumedTopics.add(key.slice(0, key.indexOf('@')))
      return rows
    })
    try {
      return await loaded
    } catch (error) {
      loaded = undefined
      throw error
    }
  }

  return {
    async read(queue, signal) {
      const rows = await table()
      const storedMs = rows.storedMs.get(queueKey(queue))
      const start = storedMs === undefined ? undefined : await startIfNewer?.(queue, storedMs, signal)
      const queueOffset = rows.offsets.get(queueKey(queue)) ?? (consumedTopics.has(queue.topic) ? 0 : undefined)
      return start === undefined ? queueOffset : Math.min(start, queueOffset ?? start)
    },
    async commit(changes) {
      const rows = await table()
      for (const { queue, queueOffset, storedMs } of changes) {
        rows.offsets.set(queueKey(queue), queueOffset)
        if (storedMs !== undefined) rows.storedMs.set(queueKey(queue), storedMs)
      }
      const write = writing.then(() => save({ path, temporary }, rows))
      writing = write.catch(() => undefined)
      await write
    },
  }
}

async function load(path: string): Promise<Table> {
  let text: string
  try {
    text = await readFile(path, 'utf8')
  } catch (error) {
    if (errorCode(error) === 'ENOENT') return { offsets: new Map(), storedMs: new Map() }
    throw clientErrors.create('CLIENT_OFFSET_FILE', `${path}: ${errorMessage(error)}`, error)
  }
  const rows = parse(text)
  if (rows === undefined) {
    throw clientErrors.create(
      'CLIENT_OFFSET_FILE',
      `${path} is not a valid offset file; delete it to reset the offsets`,
    )
  }
  return rows
}

function parse(text: string): Table | undefined {
  const value = tryParseJson(text)
  if (typeof value !== 'object' || value === null || !('version' in value) || !('offsets' in value)) return undefined
  const offsets = countsOf(value.offsets)
  const storedMs = countsOf('storedMs' in value ? value.storedMs : {})
  return value.version !== VERSION || offsets === undefined || storedMs === undefined
    ? undefined
    : { offsets, storedMs }
}

function countsOf(value: unknown): Map<string, number> | undefined {
  if (typeof value !== 'object' || value === null) return undefined
  const rows = new Map<string, number>()
  for (const [key, count] of Object.entries(value)) {
    if (typeof count !== 'number' || !Number.isSafeInteger(count) || count < 0) return undefined
    rows.set(key, count)
  }
  return rows
}

async function save(
  { path, temporary }: { readonly path: string; readonly temporary: string },
  { offsets, storedMs }: Table,
): Promise<void> {
  const text = JSON.stringify({
    version: VERSION,
    offsets: Object.fromEntries(offsets),
    storedMs: Object.fromEntries(storedMs),
  })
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
    // Only the creation of the file must be durable: without the file, a consumer starts at the end of each queue and
    // skips messages, whereas losing a later save only causes redeliveries.
    if (isNew) syncDirectory(dirname(path))
  } catch (error) {
    await rm(temporary, { force: true }).catch(() => undefined)
    throw clientErrors.create('CLIENT_OFFSET_FILE', `${path}: ${errorMessage(error)}`, error)
  }
}
