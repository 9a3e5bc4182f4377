/**
 * Offset storage of a broadcasting member (RocketMQ LocalFileOffsetStore); see `offset-file.ts` for the format. Each
 * save locks the file, writes a temporary one, fsyncs it and renames it, so a crash leaves either the old or the new
 * offsets.
 *
 * No broker can reset this file when a topic is recreated, so `storedMs` serves to detect that: a queue whose messages
 * are all newer is read from its start. That is also right if the older ones have expired.
 */
import { readFile, rm, stat, writeFile } from 'node:fs/promises'
import { hostname } from 'node:os'
import { dirname } from 'node:path'
import { performance } from 'node:perf_hooks'
import process from 'node:process'
import { type Clock, sleep, type Timer } from '../../lib/clock.ts'
import { makeDirectory, syncDirectory } from '../../lib/directories.ts'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { rename } from '../../lib/platform.ts'
import { PRIVATE_FILE } from '../../lib/private-files.ts'
import { clientErrors } from '../core/errors.ts'
import { queueKey, type MessageQueue } from '../core/message-queue.ts'
import {
  type Claim,
  claim,
  type Member,
  type OffsetFile,
  offsetFileOf,
  type Owner,
  parseOffsetFile,
  topicOfKey,
} from './offset-file.ts'
import type { OffsetStore, QueueOffset } from './offset-store.ts'

export interface LocalOffsetStoreDeps {
  readonly path: string
  readonly clientId: string
  readonly clock: Clock
  readonly log: Log
  /** Returns the start of the queue if all its messages were stored after `storedMs`, and otherwise undefined. */
  startIfNewer(queue: MessageQueue, storedMs: number, signal?: AbortSignal): Promise<number | undefined>
}

/** This member's part of the file. */
interface Own extends Pick<Claim, 'inherited' | 'latest'> {
  readonly offsets: Map<string, number>
  readonly storedMs: Map<string, number>
  /** The topics of earlier runs. Queues that were added to them since are read from their start. */
  readonly consumedTopics: ReadonlySet<string>
}

/** An idle member saves this often, which is how one on another host or in another container knows that it runs. */
const RENEWAL_MS = 20_000
const SILENT_MS = 3 * RENEWAL_MS
/** A lock that stays unchanged for this long was left by a crash. */
const STALE_LOCK_MS = 2_000
const LOCK_RETRY_MS = 10

/** `read` and `commit` throw `CLIENT_OFFSET_FILE`. */
export class LocalOffsetStore implements OffsetStore {
  readonly #deps: LocalOffsetStoreDeps
  readonly #owner: Owner = { host: hostname(), pid: process.pid, startedMs: performance.timeOrigin }
  #claiming: Promise<Own> | undefined
  #own: Own | undefined
  /** Serializes this member's saves. Never rejects. */
  #saving: Promise<unknown> = Promise.resolve()
  #nextSave: Promise<unknown> | undefined
  #renewal: Timer | undefined
  #isClosed = false

  constructor(deps: LocalOffsetStoreDeps) {
    this.#deps = deps
  }

  async read(queue: MessageQueue, signal?: AbortSignal): Promise<number | undefined> {
    const own = await this.#claimed()
    const storedMs = own.storedMs.get(queueKey(queue))
    const start = storedMs === undefined ? undefined : await this.#deps.startIfNewer(queue, storedMs, signal)
    const queueOffset = own.offsets.get(queueKey(queue)) ?? (own.consumedTopics.has(queue.topic) ? 0 : undefined)
    return start === undefined ? queueOffset : Math.min(start, queueOffset ?? start)
  }

  latestStart(queue: MessageQueue): number | undefined {
    return this.#own?.latest.offsets[queueKey(queue)]
  }

  async commit(changes: readonly QueueOffset[]): Promise<readonly MessageQueue[]> {
    const own = await this.#claimed()
    const ignored: MessageQueue[] = []
    for (const { queue, queueOffset, storedMs, kind } of changes) {
      if (kind === 'initial' && own.offsets.has(queueKey(queue))) ignored.push(queue)
      else own.offsets.set(queueKey(queue), queueOffset)
      if (storedMs !== undefined) own.storedMs.set(queueKey(queue), storedMs)
    }
    await this.#save(own)
    return ignored
  }

  /** Lets the next member that starts take this one's place. */
  async close(): Promise<void> {
    if (this.#isClosed) return
    this.#isClosed = true
    const own = await this.#claiming?.catch(() => undefined)
    this.#renewal?.cancel()
    if (own !== undefined) await this.#saveOrLog(own)
  }

  #claimed(): Promise<Own> {
    if (this.#isClosed) return Promise.reject(clientErrors.create('CLIENT_CLOSED', 'the consumer is closed'))
    this.#claiming ??= this.#claim().catch((error: unknown) => {
      this.#claiming = undefined
      throw error
    })
    return this.#claiming
  }

  async #claim(): Promise<Own> {
    const { clock, log, path } = this.#deps
    const own = await this.#update((file) => {
      const { others, start, isAmbiguous, ...rest } = claim(file, clock.nowMs(), (member) => this.#isRunning(member))
      if (isAmbiguous) {
        const advice = 'give each member its own offsetFile to avoid that'
        log.warn({ path }, `members stopped at different offsets, so this one may receive messages again; ${advice}`)
      }
      const offsets = new Map(Object.entries(start.offsets))
      const consumedTopics = new Set([...offsets.keys()].map(topicOfKey))
      return {
        others,
        own: { offsets, storedMs: new Map(Object.entries(start.storedMs ?? {})), consumedTopics, ...rest },
      }
    })
    this.#own = own
    if (!this.#isClosed) this.#renewal = clock.every(RENEWAL_MS, () => void this.#saveOrLog(own))
    return own
  }

  /**
   * Commits that arrive during a save share the next one. A member that was taken for stopped, and whose place was
   * taken, adds itself again.
   */
  #save(own: Own): Promise<unknown> {
    const { clientId } = this.#deps
    if (this.#nextSave !== undefined) return this.#nextSave
    this.#nextSave = this.#saving.then(() => {
      this.#nextSave = undefined
      return this.#update((file) => ({ own, others: file?.members?.filter(({ id }) => id !== clientId) ?? [] }))
    })
    this.#saving = this.#nextSave.catch(() => undefined)
    return this.#nextSave
  }

  async #saveOrLog(own: Own): Promise<void> {
    await this.#save(own).catch((error: unknown) => {
      this.#deps.log.debug({ error: errorMessage(error) }, 'failed to save the offset file')
    })
  }

  #isRunning({ owner, savedMs }: Member): boolean {
    if (owner === undefined || this.#deps.clock.nowMs() - savedMs > SILENT_MS) return false
    if (owner.host !== this.#owner.host) return true
    return owner.pid === this.#owner.pid ? owner.startedMs === this.#owner.startedMs : processExists(owner.pid)
  }

  async #update(change: (file: OffsetFile | undefined) => { own: Own; others: readonly Member[] }): Promise<Own> {
    const { path, clientId: id, clock } = this.#deps
    try {
      makeDirectory(dirname(path))
      await this.#lock()
      try {
        const file = await load(path)
        const { own, others } = change(file)
        const member: Member = {
          id,
          owner: this.#isClosed ? undefined : this.#owner,
          savedMs: clock.nowMs(),
          offsets: Object.fromEntries(own.offsets),
          storedMs: Object.fromEntries(own.storedMs),
          inherited: own.inherited,
        }
        await replace(path, id, JSON.stringify(offsetFileOf([...others, member])))
        // Only a new member must be durable: without it, a consumer starts at the end of each queue and skips messages,
        // whereas losing a later save only causes redeliveries.
        if (Object.keys(file?.members?.find((one) => one.id === id)?.offsets ?? {}).length < own.offsets.size) {
          syncDirectory(dirname(path))
        }
        return own
      } finally {
        await rm(`${path}.lock`, { force: true })
      }
    } catch (error) {
      if (errorCode(error) === 'CLIENT_OFFSET_FILE') throw error
      throw clientErrors.create('CLIENT_OFFSET_FILE', `${path}: ${errorMessage(error)}`, error)
    }
  }

  async #lock(): Promise<void> {
    const { clock } = this.#deps
    const path = `${this.#deps.path}.lock`
    let seen: { readonly createdMs: number | undefined; readonly sinceMs: number } | undefined
    for (;;) {
      try {
        return await writeFile(path, '', { flag: 'wx', mode: PRIVATE_FILE })
      } catch (error) {
        if (errorCode(error) !== 'EEXIST') throw error
      }
      const createdMs = (await stat(path).catch(() => undefined))?.mtimeMs
      if (seen === undefined || seen.createdMs !== createdMs) seen = { createdMs, sinceMs: clock.monotonicMs() }
      if (clock.monotonicMs() - seen.sinceMs >= STALE_LOCK_MS) await rm(path, { force: true })
      else await sleep(clock, LOCK_RETRY_MS)
    }
  }
}

function processExists(pid: number): boolean {
  try {
    return process.kill(pid, 0)
  } catch (error) {
    return errorCode(error) !== 'ESRCH'
  }
}

async function load(path: string): Promise<OffsetFile | undefined> {
  const text = await readFile(path, 'utf8').catch((error: unknown) => {
    if (errorCode(error) !== 'ENOENT') throw error
    return undefined
  })
  const file = text === undefined ? undefined : parseOffsetFile(text)
  if (text === undefined || file !== undefined) return file
  throw clientErrors.create('CLIENT_OFFSET_FILE', `${path} is not a valid offset file; delete it to reset the offsets`)
}

/** The temporary file is the member's own, in case another one has taken the lock for stale. */
async function replace(path: string, clientId: string, text: string): Promise<void> {
  const temporary = `${path}.${clientId.replaceAll(/[^\w.-]/g, '_')}.tmp`
  try {
    await writeFile(temporary, text, { mode: PRIVATE_FILE, flush: true })
    await rename(temporary, path)
  } catch (error) {
    await rm(temporary, { force: true }).catch(() => undefined)
    throw error
  }
}
