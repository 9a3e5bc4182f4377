/** The candidate role: a side-effect-free PreVote phase (thesis §9.6), then the election proper (Raft §5.2). */
import { randomElectionDeadline } from './follower.ts'
import { isVoter, membersOf } from '../membership/memberships.ts'
import type { Message, PreVoteReply, VoteReply } from '../protocol/message.ts'
import type { NodeState, UntrustedFields } from '../state/node-state.ts'
import { tally, type VoteResult } from '../membership/quorum.ts'
import type { NodeId } from '../protocol/types.ts'

/**
 * The PreVote rounds for which an untrusted candidate waits although it has a quorum of trusted votes, so that a
 * trusted voter can win instead.
 */
const DEFERRED_ROUNDS = 3

export class Candidate {
  readonly role: 'preCandidate' | 'candidate'
  readonly #node: NodeState
  readonly #votes = new Map<NodeId, boolean>()
  /** Voters with an untrusted log, mapped to their incarnation. */
  readonly #untrustedVoters = new Map<NodeId, number>()
  /** The untrusted voters that may lack even entries that they had fsynced. */
  readonly #damagedVoters = new Set<NodeId>()
  /** Voters that are able to lead and have a more up-to-date log than this node. */
  readonly #moreUpToDate = new Set<NodeId>()
  /**
   * For a pre-candidate, its earlier candidacy in the current term. A slow disk can take longer than the election
   * timeout to persist a vote; if such late votes were discarded, no leader could be elected while disks are slow.
   */
  readonly #earlierCandidacy: Candidate | undefined
  /** The consecutive earlier rounds in which a quorum of trusted voters granted their votes. */
  readonly #deferredRounds: number
  #deadlineMs: number

  /** `previous` is the role that this candidate replaces. */
  constructor(node: NodeState, role: 'preCandidate' | 'candidate', previous?: Candidate) {
    this.role = role
    this.#node = node
    if (role === 'preCandidate' && previous !== undefined) {
      this.#earlierCandidacy = previous.role === 'candidate' ? previous : previous.#earlierCandidacy
    }
    const hadQuorum = previous !== undefined && previous.#trustedResult === 'won'
    this.#deferredRounds = hadQuorum ? previous.#deferredRounds + 1 : 0
    this.#deadlineMs = randomElectionDeadline(node)
  }

  /** Requests votes from all voters. `transfer` marks an election requested by the leader. */
  campaign(transfer: boolean): void {
    const node = this.#node
    const { index: lastIndex, term: lastTerm } = node.log.last
    const base = { from: node.id, lastIndex, lastTerm }
    if (this.role === 'preCandidate') {
      this.#votes.set(node.id, true)
      this.#recordTrust(node.id, node.untrustedFields)
    } else {
      node.enterTerm(node.term + 1)
      node.voteFor(node.id)
      node.send({
        type: 'voteReply',
        from: node.id,
        to: node.id,
        term: node.term,
        granted: true,
        ...node.untrustedFields,
      })
    }
    for (const to of membersOf(node.membership)) {
      if (to === node.id || !isVoter(node.membership, to)) continue
      if (this.role === 'preCandidate') node.send({ type: 'preVote', ...base, to, term: node.term + 1 })
      else node.send({ type: 'vote', ...base, to, term: node.term, transfer })
    }
  }

  tick(): boolean {
    return this.#node.nowMs >= this.#deadlineMs
  }

  stalled(gapMs: number): void {
    this.#deadlineMs += gapMs
  }

  /** Records a reply. Returns the candidacy that it may have decided: this one or the earlier one. */
  step(message: Message): Candidate {
    const replyType = this.role === 'preCandidate' ? 'preVoteReply' : 'voteReply'
    if (message.type === replyType) this.#recordVote(message)
    else if (this.#earlierCandidacy?.step(message).result === 'won') return this.#earlierCandidacy
    return this
  }

  #recordVote(message: PreVoteReply | VoteReply): void {
    // A granted pre-vote names the term that was requested. Ignore one for any other term. A reply to an earlier
    // request for the same term still counts.
    if (message.granted && message.type === 'preVoteReply' && message.term !== this.#node.term + 1) return
    this.#votes.set(message.from, message.granted)
    this.#recordTrust(message.from, message)
    if (message.type === 'preVoteReply' && message.hasMore === true) this.#moreUpToDate.add(message.from)
    else this.#moreUpToDate.delete(message.from)
  }

  #recordTrust(voter: NodeId, { untrustedIncarnation, keptDurable }: UntrustedFields): void {
    if (untrustedIncarnation === undefined) this.#untrustedVoters.delete(voter)
    else this.#untrustedVoters.set(voter, untrustedIncarnation)
    if (untrustedIncarnation === undefined || keptDurable) this.#damagedVoters.delete(voter)
    else this.#damagedVoters.add(voter)
  }

  /** Discards the vote of a peer that restarted. */
  discardVote(peer: NodeId): void {
    this.#earlierCandidacy?.discardVote(peer)
    this.#votes.delete(peer)
    this.#recordTrust(peer, {})
    this.#moreUpToDate.delete(peer)
  }

  /** The untrusted voters that this election depends on. Empty if the trusted voters form a quorum. */
  get untrustedVoters(): ReadonlyMap<NodeId, number> {
    return this.#isCleanWin ? new Map() : this.#untrustedVoters
  }

  /**
   * Whether the winner may lack entries that a quorum had fsynced. Power losses alone cannot cause that: the logs then
   * differ from trusted ones only in entries that no commit has counted.
   */
  get mayLackDurable(): boolean {
    const isForced = this.#node.acceptedUntrustedVoters !== undefined
    return this.untrustedVoters.size > 0 && (isForced || this.#damagedVoters.size > 0)
  }

  /**
   * The election result. A trusted candidate wins with a majority of trusted votes. Otherwise the vote must be
   * unanimous, so that no surviving entry is overlooked: a unanimous election includes every earlier quorum (Raft
   * §5.4.1). An untrusted candidate first defers to the trusted voters if they form a quorum.
   */
  get result(): VoteResult {
    const { acceptedUntrustedVoters } = this.#node
    const trustedResult = this.#trustedResult
    if (trustedResult === 'lost') return 'lost'
    if (this.#isCleanWin) return 'won'
    if (acceptedUntrustedVoters !== undefined) return this.#forcedResult(acceptedUntrustedVoters)
    return this.#everyVote((vote) => vote === true) && trustedResult !== 'won' ? 'won' : 'pending'
  }

  /**
   * The result under forced recovery. The operator gave up the entries of absent voters, but not those of the
   * `accepted` ones. A majority can form without the best of these logs (in a group of five, or when an absent voter
   * returns), so each accepted voter must confirm that its log is not more up to date.
   */
  #forcedResult(accepted: ReadonlySet<NodeId>): VoteResult {
    const { membership } = this.#node
    const isCounted = (voter: NodeId): boolean => accepted.has(voter) || !this.#untrustedVoters.has(voter)
    const voteResult = tally(membership, (voter) => (isCounted(voter) ? this.#votes.get(voter) : undefined))
    if (voteResult !== 'won' || this.role === 'candidate') return voteResult
    if (this.#moreUpToDate.size > 0) return 'lost'
    if (accepted.values().some((id) => isVoter(membership, id) && !this.#votes.has(id))) return 'pending'
    return this.tick() || this.#everyVote((vote) => vote !== undefined) ? 'won' : 'pending'
  }

  /**
   * Whether this candidate wins with trusted votes alone. A quorum of trusted votes proves that its log has every
   * committed entry, even if that log is untrusted. An untrusted candidate first waits for `DEFERRED_ROUNDS`, but must
   * not wait forever: an uncommitted membership can keep the trusted voters from electing one of their own.
   */
  get #isCleanWin(): boolean {
    if (this.#trustedResult !== 'won') return false
    return !this.#untrustedVoters.has(this.#node.id) || this.#deferredRounds >= DEFERRED_ROUNDS
  }

  #everyVote(predicate: (vote: boolean | undefined) => boolean): boolean {
    const { membership } = this.#node
    return membersOf(membership).every((voter) => !isVoter(membership, voter) || predicate(this.#votes.get(voter)))
  }

  get #trustedResult(): VoteResult {
    return tally(this.#node.membership, (voter) =>
      this.#untrustedVoters.has(voter) ? undefined : this.#votes.get(voter),
    )
  }
}
