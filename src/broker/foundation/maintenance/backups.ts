/**
 * Serves online backups. A backup is the snapshot that a new follower would receive, followed by the committed log up
 * to one index, and is read as one stream of bytes. An incremental backup has only the log after an earlier one. It
 * may contain passwords, which only some may read (`auth/stored-credentials.ts`).
 */
import { MINIMUM_LEVEL } from '../../../domain/feature-levels.ts'
import type { Timer } from '../../../lib/clock.ts'
import type { LogPosition } from '../../../store/index.ts'
import type { ClientSession, Requester } from '../api/context.ts'
import type { Base } from '../base/base.ts'
import { brokerError, busy } from '../common/errors.ts'
import { commandHasCredentials, type StoredCredentials } from '../auth/stored-credentials.ts'
import type { MaintenanceHandlers } from './operations.ts'

export interface BackupRequest {
  /**
   * For an incremental backup: the end of the earlier backup, as an offset and the checksum of the frame before that
   * offset, which covers all earlier frames. If the log has that position, the backup continues there without a
   * snapshot. Otherwise the backup consists of a snapshot without any log.
   */
  readonly afterOffset?: number | undefined
  readonly afterCrc?: number | undefined
  /** Ends the log with the entry that reaches this size. */
  readonly maxLogBytes?: number | undefined
}

/** The contents of a backup, held until `close`. */
export interface BackupSource {
  /** The position before the first entry of the backup, and that after its last. */
  readonly start: LogPosition
  readonly end: LogPosition
  /** The encoded membership at `start`. */
  readonly membership: Uint8Array | undefined
  /** At `createdMs`, the group had committed the entries up to `commitIndex`. The snapshot includes no later entry. */
  readonly commitIndex: number
  readonly createdMs: number
  /** Where the node's log starts. */
  readonly logStartOffset: number
  readonly snapshotBytes: number
  readonly logBytes: number
  /**
   * Reads about `maxBytes`, and at least one byte unless `position` is the end. `inspect` gets the command of each data
   * entry that is read in whole or in part.
   */
  read(position: number, maxBytes: number, inspect: (command: Buffer) => void): Promise<Buffer>
  close(): void
}

/** The messages that a backup only refers to, because they have left the log, and where they are. */
export interface ExternalMessages {
  readonly externalMessages?: number | undefined
  readonly externalStore?: string | undefined
}

export interface BackupDeps extends Base {
  /** `barrier` resolves when everything that was committed before its call is applied. */
  readonly openBackup: (request: BackupRequest, barrier: () => Promise<unknown>) => Promise<BackupSource>
  readonly storedCredentials: StoredCredentials
}

interface OpenBackup {
  /** Undefined while it is being opened. */
  source: BackupSource | undefined
  expiry: Timer | undefined
  /** The connection of the last request. */
  session: ClientSession
  wasRead: boolean
  isReading: boolean
  /** Whether the tables had credentials while it was opened. */
  hasPasswords: boolean
}

/** Limits the open backups, because each holds a copy of the tables on disk. */
const OPEN_MAX = 2
const IDLE_TIMEOUT_MS = 60_000
const READ_BYTES = 1024 * 1024

export class Backups {
  /** Runs on the leader before an admitted backup is opened, to protect data that the backup only refers to. */
  beforeOpen: (() => Promise<void>) | undefined
  /**
   * Finds the messages that the backup only refers to. It runs after the backup is opened, so that it also finds
   * messages that left the log just before.
   */
  findExternal: () => Promise<ExternalMessages> = () => Promise.resolve({ externalMessages: 0 })
  readonly #deps: BackupDeps
  readonly #open = new Map<string, OpenBackup>()
  #count = 0

  constructor(deps: BackupDeps) {
    this.#deps = deps
  }

  readonly handlers: Pick<MaintenanceHandlers, 'openBackup' | 'readBackup' | 'closeBackup'> = {
    openBackup: async (request, context) => {
      const { leadership, identity, clock, openBackup, storedCredentials } = this.#deps
      const hasPasswords = storedCredentials.exist
      this.#authorize(context, hasPasswords)
      if (!leadership.isReady) throw brokerError('BROKER_NOT_LEADER', 'a backup must start at the leader')
      const { session } = context
      if (this.#open.size >= OPEN_MAX) this.#closeAbandoned(session)
      if (this.#open.size >= OPEN_MAX) {
        throw busy(`${OPEN_MAX} backups are already running; retry when one has finished`, 'pendingRequests')
      }
      // The time distinguishes this id from those of backups that were opened before a restart.
      const id = `${Math.floor(clock.nowMs())}-${++this.#count}`
      const backup: OpenBackup = {
        source: undefined,
        expiry: undefined,
        session,
        wasRead: false,
        isReading: false,
        hasPasswords,
      }
      this.#open.set(id, backup)
      let external: ExternalMessages
      try {
        await this.beforeOpen?.()
        backup.source = await openBackup(request, () => leadership.readBarrier())
        external = await this.findExternal()
      } catch (error) {
        backup.source?.close()
        this.#open.delete(id)
        throw error
      }
      if (!this.#open.has(id)) {
        backup.source.close()
        throw brokerError('BROKER_NOT_LEADER', 'this node is stopping')
      }
      this.#restartExpiry(id, backup)
      const { start, end, membership, commitIndex, createdMs, logStartOffset, snapshotBytes, logBytes } = backup.source
      const { brokerName: broker } = identity
      const featureLevel = Math.max(this.#deps.featureLevel.current, MINIMUM_LEVEL)
      backup.hasPasswords ||= storedCredentials.exist
      return {
        id,
        broker,
        hasPasswords: backup.hasPasswords,
        featureLevel,
        startIndex: start.index,
        startTerm: start.term,
        startOffset: start.offset,
        startCrc: start.crc,
        membership: membership && Buffer.from(membership).toString('base64'),
        index: end.index,
        crc: end.crc,
        commitIndex,
        createdMs,
        logStartOffset,
        snapshotBytes,
        logBytes,
        ...external,
      }
    },

    readBackup: async ({ id, position }, context) => {
      const backup = this.#open.get(id)
      this.#authorize(context, backup?.hasPasswords === true)
      const source = backup?.source
      if (backup === undefined || source === undefined) {
        throw brokerError('BROKER_NOT_FOUND', 'the backup has expired, or the node has restarted; start a new one')
      }
      const length = source.snapshotBytes + source.logBytes
      if (!Number.isSafeInteger(position) || position < 0 || position > length) {
        throw brokerError('BROKER_INVALID_PARAMETER', `position must be from 0 to ${length}, got ${position}`)
      }
      if (backup.isReading) {
        throw brokerError('BROKER_BUSY', 'another read of this backup is in progress; send one read at a time')
      }
      this.#restartExpiry(id, backup)
      backup.session = context.session
      backup.wasRead = true
      backup.isReading = true
      const inspect = (command: Buffer): void => {
        if (commandHasCredentials(command)) this.#authorize(context, true)
      }
      return {
        bytes: await source.read(position, READ_BYTES, inspect).finally(() => {
          backup.isReading = false
        }),
      }
    },

    closeBackup: ({ id }, context) => {
      this.#authorize(context, this.#open.get(id)?.hasPasswords === true)
      this.#close(id)
    },
  }

  close(): void {
    for (const id of this.#open.keys()) this.#close(id)
  }

  #authorize(requester: Requester, hasPasswords: boolean): void {
    const { options, storedCredentials } = this.#deps
    if (hasPasswords || options.authenticationEnabled) {
      storedCredentials.checkReadable(requester, 'a backup of this group contains passwords')
    }
  }

  /**
   * Closes the backups that would otherwise wait to expire: their client has disconnected, or was interrupted before it
   * learned the id and now asks for another through `opening`.
   */
  #closeAbandoned(opening: ClientSession): void {
    for (const [id, { expiry, session, wasRead, isReading }] of this.#open) {
      const isIdle = expiry !== undefined && !isReading
      if (isIdle && (session.closed || (session === opening && !wasRead))) this.#close(id)
    }
  }

  #restartExpiry(id: string, backup: OpenBackup): void {
    backup.expiry?.cancel()
    backup.expiry = this.#deps.clock.after(IDLE_TIMEOUT_MS, () => this.#close(id))
  }

  #close(id: string): void {
    const backup = this.#open.get(id)
    this.#open.delete(id)
    backup?.expiry?.cancel()
    backup?.source?.close()
  }
}
