/**
 * Encodes table commands for an entry's command block as the MessagePack array `[version, table, op, args, receipts?, owner?]`.
 * A leader does not propose a command unless every voter supports it (`COMMAND_VERSION` in the handshake).
 */
import { pack, unpack } from 'msgpackr'
import { assert } from '../../lib/assert.ts'
import { unpackBounded } from '../../lib/bounded-msgpack.ts'
import { arrayOf, between, either, isString, literal, tupleOf } from '../../lib/guards.ts'
import { QUEUE_TYPE } from '../../lib/topic-flags.ts'
import { SENDS_TABLE } from '../../message/send-id.ts'
import type { Command } from '../common/ports.ts'
import { COMMAND_VERSION, fromPeer } from '../peers/peer-wire.ts'
import type { AttributeChanges } from './attributes.ts'

/**
 * The command version that introduced each table. A new table requires a new `COMMAND_VERSION`, because a node without
 * the table would stop at its first command.
 */
export const firstVersions: Readonly<Record<string, number>> = {
  acls: 2,
  addedQueues: 4,
  consumerOffsets: 1,
  delayOffsets: 1,
  destinations: 4,
  groupForbidden: 2,
  halfMessages: 2,
  logStart: 1,
  losses: 2,
  mode: 2,
  mqtt: 4,
  owners: 4,
  popCheckpoints: 2,
  queueLocks: 1,
  quotas: 4,
  requestModes: 2,
  scriptFilters: 4,
  sends: 3,
  subscriptionGroups: 1,
  timers: 2,
  topics: 1,
  users: 2,
}

/** The version that introduced batch records. */
export const BATCH_RECORDS_VERSION = 4

function createsBatchQueue({ table, op, args: [, changes] }: Command): boolean {
  if (table !== 'topics' || op !== 'update' || !Array.isArray(changes)) return false
  return changes.some((change: AttributeChanges) => change[`+${QUEUE_TYPE}`] === 'BatchCQ')
}

/** The version that a node must support to apply `command`. */
export function versionOf(command: Command): number {
  if (createsBatchQueue(command)) return BATCH_RECORDS_VERSION
  return firstVersions[command.table] ?? COMMAND_VERSION
}

/** Whether a group whose members all support `version` deduplicates sends. */
export const deduplicatesSends = (version: number): boolean => version >= (firstVersions[SENDS_TABLE] ?? Infinity)

/** Encodes `command` in the format of `version`, the highest version that every voter supports. */
export function encodeCommand(command: Command, version: number): Buffer {
  const { table, op, args, receipts, owner = '' } = command
  if (owner !== '') return pack([version, table, op, args, receipts ?? null, owner])
  return pack(receipts === undefined ? [version, table, op, args] : [version, table, op, args, receipts])
}

const isVersion = between(1, COMMAND_VERSION)
const isTable = (table: unknown): table is string => isString(table) && Object.hasOwn(firstVersions, table)
const isList = arrayOf((_arg): _arg is unknown => true)
const isEncoded = either(
  tupleOf(isVersion, isTable, isString, isList),
  either(
    tupleOf(isVersion, isTable, isString, isList, isList),
    tupleOf(isVersion, isTable, isString, isList, either(isList, literal(null)), isString),
  ),
)

/** Decodes a command from a peer. Throws if it is malformed, or if this build does not support its version or table. */
export function readCommand(bytes: Uint8Array, maxValues?: number): Command {
  const [, table, op, args, , owner] = fromPeer(isEncoded, unpackBounded(bytes, maxValues), 'or unsupported command')
  return { table, op, args, owner }
}

/** Decodes the command of a committed entry. The bytes passed the frame checksum, so a wrong shape is a bug. */
export function decodeCommand(bytes: Uint8Array): Command {
  const decoded: unknown = unpack(bytes)
  assert(Array.isArray(decoded), 'command must be an array')
  const [version, table, op, args, receipts, owner] = decoded as unknown[]
  assert(
    typeof version === 'number' && version <= COMMAND_VERSION,
    'command version % is newer than this build supports',
    String(version),
  )
  assert(
    typeof table === 'string' && typeof op === 'string' && Array.isArray(args),
    'command must have a table, op and args',
  )
  return {
    table,
    op,
    args,
    receipts: Array.isArray(receipts) ? receipts : undefined,
    owner: isString(owner) ? owner : undefined,
  }
}
