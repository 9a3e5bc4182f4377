/**
 * The IPC protocol between a node process and its supervisor. The channel also signals liveness: the node shuts down
 * gracefully when it disconnects.
 */
import { parseSyncMode } from '../broker/foundation/metadata/group-mode.ts'
import type { BrokerStatus } from '../server/running-broker.ts'
import { notifySupervisor, type FromChild } from './notify-supervisor.ts'

export type ToChild = { readonly type: 'stop' } | { readonly type: 'check' }

export interface SupervisorChannel {
  send(message: FromChild): void
  /** Disconnects so that the process can exit. */
  close(): void
}

/** The channel to the supervisor; undefined if the process has no IPC channel. */
export function supervisorChannel(
  onStop: (reason: string) => void,
  isHealthy: () => boolean,
): SupervisorChannel | undefined {
  if (process.send === undefined) return undefined
  process.on('message', (message: unknown) => {
    if (messageType(message) === 'stop') onStop('stop requested by the supervisor')
    if (messageType(message) === 'check' && isHealthy()) notifySupervisor({ type: 'healthy' } satisfies FromChild)
  })
  process.on('disconnect', () => onStop('the supervisor disconnected'))
  return {
    send: notifySupervisor,
    close() {
      if (process.connected) process.disconnect?.()
    },
  }
}

/** Validates a message from a child process; undefined if it is malformed or unknown. */
export function readFromChild(message: unknown): FromChild | undefined {
  if (typeof message !== 'object' || message === null) return undefined
  const type = messageType(message)
  if (type === 'failed' && 'message' in message) return { type, message: String(message.message) }
  if (type === 'removed' || type === 'healthy') return { type }
  if (type !== 'status' || !('status' in message) || typeof message.status !== 'object') return undefined
  const fields = new Map<string, unknown>(Object.entries(message.status ?? {}))
  const role = fields.get('role')
  const term = fields.get('term')
  const leader = fields.get('leader')
  if (role !== 'leader' && role !== 'follower' && role !== 'candidate') return undefined
  const leaderId = typeof leader === 'string' ? leader : null
  const isReady = fields.get('isReady') === true
  const isDiskFull = fields.get('isDiskFull') === true
  const mode = readMode(fields.get('mode'))
  return { type, status: { role, term: Number(term), leader: leaderId, isReady, mode, isDiskFull } }
}

function readMode(mode: unknown): BrokerStatus['mode'] {
  if (typeof mode !== 'object' || mode === null || !('flush' in mode) || !('replication' in mode)) return null
  const flush = parseSyncMode(mode.flush)
  const replication = parseSyncMode(mode.replication)
  return flush === undefined || replication === undefined ? null : { flush, replication }
}

function messageType(message: unknown): string | undefined {
  if (typeof message !== 'object' || message === null || !('type' in message)) return undefined
  return typeof message.type === 'string' ? message.type : undefined
}
