/**
 * Table commands as they lie in an entry's command block: msgpack of `[version, table, op, args]`. A build refuses to
 * propose what not every voter understands (`COMMAND_VERSION` in the handshake).
 */
import { pack, unpack } from 'msgpackr'
import { assert } from '../../lib/assert.ts'
import { unpackBounded } from '../../lib/bounded-msgpack.ts'
import { arrayOf, between, isString, tupleOf } from '../../lib/guards.ts'
import type { Command } from '../common/ports.ts'
import { COMMAND_VERSION, fromPeer } from '../peers/peer-wire.ts'

/**
 * The version that knows each table first. A new table comes with a new `COMMAND_VERSION`: a node that does not know it ends at
 * its first command.
 */
export const firstVersions: Readonly<Record<string, number>> = {
  acls: 2,
  consumerOffsets: 1,
  delayOffsets: 1,
  groupForbidden: 2,
  halves: 2,
  logStart: 1,
  losses: 2,
  mode: 2,
  popCheckpoints: 2,
  queueLocks: 1,
  requestModes: 2,
  subscriptionGroups: 1,
  timers: 2,
  topics: 1,
  users: 2,
}

/** The version that a node must understand to apply `command`. */
export function versionOf(command: Command): number {
  return firstVersions[command.table] ?? COMMAND_VERSION
}

/** The bytes of `command`. `version`: the highest that every voter understands; the command is written in its form. */
export function encodeCommand(command: Command, version: number): Buffer {
  return pack([version, command.table, command.op, command.args])
}

const isEncoded = tupleOf(
  between(1, COMMAND_VERSION),
  (table): table is string => isString(table) && Object.hasOwn(firstVersions, table),
  isString,
  arrayOf((_arg): _arg is unknown => true),
)

/** A command from a peer. Throws unless it is well-formed, and of a version and a table that this build knows. */
export function readCommand(bytes: Uint8Array, maxValues?: number): Command {
  const [, table, op, args] = fromPeer(isEncoded, unpackBounded(bytes, maxValues), 'command, or one of a newer build')
  return { table, op, args }
}

/** The command of a committed entry. Its bytes passed the frame's checksum, so a bad shape is our bug. */
export function decodeCommand(bytes: Uint8Array): Command {
  const decoded: unknown = unpack(bytes)
  assert(Array.isArray(decoded), 'a command is an array')
  const [version, table, op, args] = decoded as unknown[]
  assert(
    typeof version === 'number' && version <= COMMAND_VERSION,
    'command version % is of a newer build',
    String(version),
  )
  assert(typeof table === 'string' && typeof op === 'string' && Array.isArray(args), 'a command names table, op, args')
  return { table, op, args }
}
