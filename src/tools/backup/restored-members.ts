/**
 * Chooses the members of a restored group. Membership changes do not edit the configuration files, so those of a group
 * that is restored in place may list members that are gone and lack ones that were added. Only a group that is restored
 * elsewhere is defined by its files.
 */
import { decodeMembership } from '../../broker/foundation/replication/raft-log.ts'
import type { BrokerOptions } from '../../broker/foundation/config/options.ts'
import { errorMessage } from '../../lib/errors.ts'
import { isRemoved, leaveJoint, membersOf } from '../../raft/membership/memberships.ts'
import type { Membership } from '../../raft/protocol/types.ts'
import { configuredMembership } from '../../server/core-options.ts'
import { membershipOf } from '../../store/index.ts'
import { type BackupSink, DISCARD, type OnProgress, type ReadBackup, type VerifiedBackup } from './backup-file.ts'
import { backupErrors, damaged } from './errors.ts'

export const MEMBER_SOURCES = ['log', 'file'] as const
export type MemberSource = (typeof MEMBER_SOURCES)[number]

export interface Member {
  readonly id: string
  readonly role: 'voter' | 'learner'
  /** The peer address, as `host:port`. */
  readonly address: string | undefined
}

/**
 * Verifies a backup, and finds the membership at its end. A change that is in progress counts as complete, because its
 * entry is committed. A backup at feature level 1 has a membership only if its log contains a change.
 */
export async function verifyWithMembership(
  read: ReadBackup,
  path: string,
  onProgress: OnProgress | undefined,
): Promise<[VerifiedBackup, Membership | undefined]> {
  let bytes: Buffer | undefined
  const sink: BackupSink = {
    snapshot(header, chunks) {
      if (header.membership !== undefined) bytes = Buffer.from(header.membership, 'base64')
      return DISCARD.snapshot(header, chunks)
    },
    frames(frames) {
      for (const frame of frames) bytes = membershipOf(frame) ?? bytes
      return Promise.resolve()
    },
  }
  const backup = await read(sink, onProgress)
  try {
    const membership = bytes && decodeMembership(bytes)
    return [backup, membership !== undefined && membership.outgoing.length > 0 ? leaveJoint(membership) : membership]
  } catch (error) {
    throw damaged(path, `its membership is invalid: ${errorMessage(error)}`)
  }
}

export const listMembers = (membership: Membership): Member[] =>
  membersOf(membership).map((id) => ({
    id,
    role: membership.voters.includes(id) ? 'voter' : 'learner',
    address: membership.addresses?.[id],
  }))

export const formatMembers = (members: readonly Member[]): string =>
  members
    .map(
      ({ id, role, address }) =>
        `${id}${address === undefined ? '' : ` at ${address}`}${role === 'voter' ? '' : ` (${role})`}`,
    )
    .join(', ')

const refused = (message: string): Error => backupErrors.create('BACKUP_REFUSED', message)

/**
 * `logged` is the backup's membership. @throws `BACKUP_REFUSED` if the node is not a member, or if the choice is not
 * clear.
 */
export function chooseMembers(
  logged: Membership | undefined,
  options: BrokerOptions,
  requested: MemberSource | undefined,
): { readonly source: MemberSource; readonly membership: Membership } {
  const configured = configuredMembership(options)
  const { nodeId } = options
  const fromFile = { source: 'file', membership: configured } as const
  if (requested === 'file') return fromFile
  // Slaves start empty, and join by themselves.
  if (logged === undefined || options.role === 'master') {
    if (requested === undefined) return fromFile
    throw refused('--members log needs a member of a Raft group, and a backup that records the members')
  }
  const isInPlace = (id: string): boolean => logged.addresses?.[id] === configured.addresses?.[id]
  if (requested === undefined && !configured.voters.some(isInPlace)) return fromFile
  const ids = membersOf(logged)
  const described = formatMembers(listMembers(logged))
  const choice = 'restore every node with --members file to use dLegerPeers instead'
  if (!ids.includes(nodeId)) {
    throw refused(
      `${nodeId} is not among the members in the backup, which are ${described}; restore those, or ${choice}`,
    )
  }
  const isKnown = (id: string): boolean => ids.includes(id) || isRemoved(logged, id)
  if (requested === undefined && !(isInPlace(nodeId) && configured.voters.every(isKnown))) {
    throw refused(
      `the members in the backup are ${described}, but dLegerPeers has ${formatMembers(listMembers(configured))}; ` +
        `repeat with --members log to keep them, or ${choice}`,
    )
  }
  return { source: 'log', membership: logged }
}
