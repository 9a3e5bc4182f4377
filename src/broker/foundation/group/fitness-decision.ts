/**
 * Decides whether a node is fit to serve and to lead, as a pure function (docs/concepts/failover.md#unfit-nodes).
 *
 * - A node with a *symptom* avoids leadership. A symptom that lasts is a *fault*, and a leader with one hands over.
 * - A follower is *stale* if the group has gone on without it. It leaves reads and credentials to the leader.
 * - A node that is stale, or cut off from a majority that may be serving, *sheds* its clients.
 *
 * Every step compares this node with the other members, so a fault that all share takes none of them out of service.
 */
import { CLIENT_TIMEOUT_MS } from '../../../domain/wait-limits.ts'
import {
  CAUGHT_UP_MS,
  CHECK_PERIOD_MS,
  type Fault,
  isDiskStalled,
  type Observation,
  type ObservedMember,
} from './fitness-observation.ts'
import { decideHandover, type Handover, NO_HANDOVER } from './handover.ts'

export interface Decision {
  readonly fault: Fault | undefined
  /** `slow-disk` if that is the only symptom. Such a node may still be better than a leader with a slower disk. */
  readonly symptom: 'slow-disk' | 'other' | undefined
  readonly isStale: boolean
  readonly isShedding: boolean
  /**
   * True from a restart or a fault until this node has caught up. A lag in that period is reported as `catching-up`,
   * not as a network fault.
   */
  readonly isRecovering: boolean
  /** For how long the leader has answered promptly. Over a lossy link it does so too, but only for moments. */
  readonly linkedMs: number
  readonly handover: Handover
}

/** A node that has just started has not caught up with its group. */
export const FIRST_DECISION: Decision = {
  fault: undefined,
  symptom: 'other',
  isStale: false,
  isShedding: false,
  isRecovering: true,
  linkedMs: 0,
  handover: NO_HANDOVER,
}

/** Must be called every `CHECK_PERIOD_MS`, with its last result. */
export function decideFitness(previous: Decision, now: Observation): Decision {
  const ownFault = machineFault(now)
  const isFollower = now.role === 'follower'
  const isStale = isFollower && isLeftBehind(previous, now, ownFault)
  const cutOff = isFollower ? followerCutOffFault(previous, now) : leaderCutOffFault(previous, now)
  const isLinkSlow = now.leader === null || (leaderOf(now)?.delayMs ?? 0) >= now.limitMs / 2
  const linkedMs = isLinkSlow ? 0 : previous.linkedMs + CHECK_PERIOD_MS
  const lag = isStale ? lagFault(previous, now, linkedMs) : undefined
  const fault = ownFault ?? cutOff ?? lag ?? clientNetworkFault(now)
  const hasCaughtUp = now.isGroupLagKnown && now.groupLagMs === 0
  return {
    fault,
    symptom: symptomOf(now, fault),
    isStale,
    // If the balancer cannot reach this node, its connection resets do not arrive either. A follower therefore sheds
    // its clients, whose dead connections would otherwise go on holding messages.
    isShedding: isStale || cutOff !== undefined || (isFollower && now.isCutOffFromBalancer),
    isRecovering: ownFault !== undefined || cutOff !== undefined || (previous.isRecovering && !hasCaughtUp),
    linkedMs,
    handover: decideHandover(previous.handover, now, fault),
  }
}

function symptomOf(now: Observation, fault: Fault | undefined): Decision['symptom'] {
  const isBehind = !now.isGroupLagKnown || now.applyLagMs >= CAUGHT_UP_MS
  const hasOtherFault = fault !== undefined && fault.cause !== 'disk-slow'
  if (hasOtherFault || isBehind || now.missesNameServers || now.withoutDescriptorsMs > 0) return 'other'
  return fault !== undefined || now.isDiskSlow || now.writeLagMs > now.slowDiskLimitMs ? 'slow-disk' : undefined
}

function machineFault(now: Observation): Fault | undefined {
  const { limitMs, slowDiskLimitMs, applyLagMs } = now
  if (now.isDiskFull) return { cause: 'disk-full', detail: 'its disk is full' }
  if (now.withoutDescriptorsMs >= limitMs) return { cause: 'descriptors', detail: 'it has no file descriptor left' }
  if (now.isDiskTooSlow || now.writeLagMs >= Math.max(limitMs, slowDiskLimitMs)) {
    return { cause: 'disk-slow', detail: `its disk hangs, or needs over ${slowDiskLimitMs} ms for a flush` }
  }
  if (applyLagMs >= Math.max(limitMs, CLIENT_TIMEOUT_MS)) {
    return { cause: 'apply-lag', detail: `it applies committed entries ${seconds(applyLagMs)} late` }
  }
  return undefined
}

function isLeftBehind({ isStale: wasStale }: Decision, now: Observation, ownFault: Fault | undefined): boolean {
  // Without a leader in the group, the local state is the best that a client can get.
  if (now.leader === null && !now.members.some(({ report }) => report?.hasLeader === true)) return false
  if (now.groupLagMs >= (wasStale ? CAUGHT_UP_MS / 2 : now.limitMs)) return true
  // A node with a stalled disk will not catch up, so its clients need not wait for the limit.
  const leaderReport = leaderOf(now)?.report
  const isLeaderWell = leaderReport !== undefined && leaderReport.fault === undefined
  return isDiskStalled(now, ownFault) && isLeaderWell && (now.groupLagMs > 0 || wasStale)
}

/** The fault of a follower that cannot forward to a leader, although the other voters may have one. */
function followerCutOffFault({ isShedding: wasShedding }: Decision, now: Observation): Fault | undefined {
  const { limitMs, quorum } = now
  const voters = now.members.filter(({ isVoter }) => isVoter)
  // A silent voter may be serving.
  const serving = voters.filter((voter) => !hasStopped(voter) && voter.report?.hasLeader !== false)
  // Over a lossy or narrow link, this node keeps losing and finding the leader, so `leader` is no reliable sign. If a
  // majority of the voters answers slowly, the fault is taken to be this node's in either case.
  const slow = serving.filter(({ delayMs }) => delayMs >= limitMs / (wasShedding ? 2 : 1))
  if (slow.length >= quorum) return linkFault(slow)
  if (now.leader !== null) {
    const leader = leaderOf(now)
    return leader !== undefined && leader.unansweredMs >= 2 * limitMs ? linkFault([leader]) : undefined
  }
  if (now.leaderlessMs <= limitMs) return undefined
  const isLedElsewhere = serving.some(({ report, unansweredMs }) => report !== undefined && unansweredMs < CAUGHT_UP_MS)
  if (!isLedElsewhere && serving.length < quorum) return undefined
  return linkFault(voters.filter(({ unansweredMs }) => unansweredMs >= CAUGHT_UP_MS))
}

/**
 * The fault of a leader that the other voters may have replaced already. Raft does not notice that while their delayed
 * replies still trickle in.
 */
function leaderCutOffFault({ isShedding: wasShedding }: Decision, now: Observation): Fault | undefined {
  if (now.commitLagMs < now.limitMs / 2 && !wasShedding) return undefined
  const slow = now.members.filter(
    (member) => member.isVoter && member.delayMs >= now.limitMs && !member.isStarved && !hasStopped(member),
  )
  return slow.length >= now.quorum ? linkFault(slow) : undefined
}

function linkFault(silent: readonly ObservedMember[]): Fault {
  const failure = silent.find(({ dialFailure }) => dialFailure !== undefined)?.dialFailure
  const reason = failure === undefined ? '' : `: ${failure.message.slice(0, 500)}`
  const detail = `it has no contact with ${silent.map(({ id }) => id).join(', ') || 'the leader'}${reason}`
  return { cause: /^(?:ENOTFOUND|EAI_)/.test(failure?.code ?? '') ? 'name-resolution' : 'peer-network', detail }
}

function lagFault({ fault: previous, isRecovering }: Decision, now: Observation, linkedMs: number): Fault {
  const detail = `it is ${seconds(now.groupLagMs)} behind the group`
  // Over a lossy link, this node finds the leader for moments only. One that has just started has yet to find it.
  const hasLostLeader = now.leader === null && now.isGroupLagKnown
  const isStillLossy = previous?.cause === 'peer-network' && linkedMs < now.limitMs
  if (hasLostLeader || isStillLossy) return { cause: 'peer-network', detail }
  if (isRecovering) return { cause: 'catching-up', detail }
  if (now.isStarved || now.applyLagMs >= CAUGHT_UP_MS) return { cause: 'apply-lag', detail }
  return { cause: now.writeLagMs >= CAUGHT_UP_MS ? 'disk-slow' : 'peer-network', detail }
}

function clientNetworkFault(now: Observation): Fault | undefined {
  if (now.isCutOffFromBalancer) {
    return { cause: 'client-network', detail: "the load balancer's health checks reach only the other members" }
  }
  const detail = 'it cannot reach the name servers that other members reach, so its clients probably cannot reach it'
  return now.isCutOffFromNameServers ? { cause: 'client-network', detail } : undefined
}

const leaderOf = ({ members, leader }: Observation): ObservedMember | undefined =>
  members.find(({ id }) => id === leader)

/** A refused connection shows that the member's process has stopped. */
const hasStopped = ({ dialFailure }: ObservedMember): boolean => dialFailure?.code === 'ECONNREFUSED'

const seconds = (ms: number): string => `at least ${(ms / 1_000).toFixed(1)} s`
