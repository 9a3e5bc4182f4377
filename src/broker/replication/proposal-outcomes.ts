/** Proposal errors. Only `outcomeUnknown` leaves open whether the proposal was stored. */
import { withoutStack } from '../../lib/errors.ts'
import { brokerErrors } from '../common/errors.ts'

export const notLeader = (why: string): Error => brokerErrors.create('BROKER_NOT_LEADER', why)
export const busy = (why: string): Error => withoutStack(() => brokerErrors.create('BROKER_BUSY', why))
export const undecided = (why: string): Error => brokerErrors.create('BROKER_OUTCOME_UNKNOWN', why)
export const diskFull = (): Error =>
  withoutStack(() => brokerErrors.create('BROKER_DISK_FULL', 'the broker group is read-only until disk space is freed'))
