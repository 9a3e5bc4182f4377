/**
 * Proposal errors. Only `outcomeUnknown` leaves open whether the proposal was stored. They have no stack, because
 * thousands of proposals can fail at once.
 */
import { withoutStack } from '../../../lib/errors.ts'
import { brokerErrors } from '../common/errors.ts'

export { busy } from '../common/errors.ts'

export const notLeader = (message: string): Error =>
  withoutStack(() => brokerErrors.create('BROKER_NOT_LEADER', message))
export const outcomeUnknown = (message: string): Error =>
  withoutStack(() => brokerErrors.create('BROKER_OUTCOME_UNKNOWN', message))
export const NO_DESCRIPTORS = 'the broker group is read-only, because a member has no file descriptor left'
const NO_SPACE = 'the broker group is read-only until disk space is freed'

export const diskFull = (leader?: { readonly isReadOnly: boolean; readonly lacksDescriptors?: boolean }): Error =>
  withoutStack(() => brokerErrors.create('BROKER_DISK_FULL', leader?.lacksDescriptors ? NO_DESCRIPTORS : NO_SPACE))
