/** The candidate role: a side-effect-free PreVote phase (thesis §9.6), then the election proper (Raft §5.2). */
import { drawDeadline } from './follower.ts'
import { isVoter, membersOf } from '../membership/memberships.ts'
import type { Message, PreVoteReply, VoteReply } from '../protocol/message.ts'
import type { NodeState } from '../state/node-state.ts'
import { tally, type Tally } from '../membership/quorum.ts'
import type { NodeId } from '../protocol/types.ts'

export class Candidate {
  readonly role: 'preCandidate' | 'candidate'
  readonly #node: NodeState
  readonly #votes = new Map<NodeId, boolean>()
  /** Voters with an untrusted log, mapped to their incarnation. */
  readonly #doubts = new Map<NodeId, number>()
  /** Voters that are able to lead and have a more up-to-date log than this node. */
  readonly #richer = new Set<NodeId>()
  /**
   * For a pre-candidate, its earlier candidacy in the current term. A slow disk can take longer than the election
   * timeout to persist a vote; if such late votes were discarded, no leader could be elected while disks are slow.
   */
  readonly #stood: Candidate | undefined
  #deadlineMs: number

  /** `previous` is the role that this candidate replaces. */
  constructor(node: NodeState, role: 'preCandidate' | 'candidate', before?: Candidate) {
    this.role = role
    this.#node = node
    if (role === 'preCandidate' && before !== undefined)
      this.#stood = before.role === 'candidate' ? before : before.#stood
    this.#deadlineMs = drawDeadline(node)
  }

  /** Requests votes from all voters. `transfer` marks an election requested by the leader. */
  campaign(transfer: boolean): void {
    const node = this.#node
    const { index: lastIndex, term: lastTerm } = node.log.last
    const base = { from: node.id, lastIndex, lastTerm }
    if (this.role === 'preCandidate') {
      this.#votes.set(node.id, true)
      if (node.untrustedFields.doubt !== undefined) this.#doubts.set(node.id, node.start)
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
    const replied = this.role === 'preCandidate' ? 'preVoteReply' : 'voteReply'
    if (message.type === replied) this.#answered(message)
    else if (this.#stood?.step(message).standing === 'won') return this.#stood
    return this
  }

  #answered(message: PreVoteReply | VoteReply): void {
    // A reply to an earlier request in the same term still counts.
    if (message.granted && message.type === 'preVoteReply' && message.term !== this.#node.term + 1) return
    this.#votes.set(message.from, message.granted)
    if (message.doubt === undefined) this.#doubts.delete(message.from)
    else this.#doubts.set(message.from, message.doubt)
    if (message.type === 'preVoteReply' && message.hasMore === true) this.#richer.add(message.from)
    else this.#richer.delete(message.from)
  }

  /** Discards the vote of a peer that restarted. */
  forget(peer: NodeId): void {
    this.#stood?.forget(peer)
    this.#votes.delete(peer)
    this.#doubts.delete(peer)
    this.#richer.delete(peer)
  }

  /** The untrusted voters that this election depends on. Empty if the trusted voters form a quorum. */
  get doubts(): ReadonlyMap<NodeId, number> {
    return this.#trusted === 'won' && !this.#doubts.has(this.#node.id) ? new Map() : this.#doubts
  }

  /**
   * The election result. A trusted candidate wins with a majority of trusted votes. Otherwise the vote must be
   * unanimous, so that no surviving entry is overlooked: a unanimous election includes every earlier quorum (Raft
   * §5.4.1). An untrusted candidate defers to the trusted voters if they form a quorum.
   */
  get standing(): Tally {
    const { id, acceptsDoubt } = this.#node
    const trusted = this.#trusted
    if (trusted === 'lost') return 'lost'
    if (trusted === 'won' && !this.#doubts.has(id)) return 'won'
    if (acceptsDoubt !== undefined) return this.#among(acceptsDoubt)
    return this.#everyVote((vote) => vote === true) && trusted !== 'won' ? 'won' : 'pending'
  }

  /**
   * The result under forced recovery. The operator gave up the entries of absent voters, but not those of the
   * `accepted` ones. A majority can form without the best of these logs (in a group of five, or when an absent voter
   * returns), so each accepted voter must confirm that its log is not more up to date.
   */
  #among(accepted: ReadonlySet<NodeId>): Tally {
    const { membership } = this.#node
    const isCounted = (voter: NodeId): boolean => accepted.has(voter) || !this.#doubts.has(voter)
    const tallied = tally(membership, (voter) => (isCounted(voter) ? this.#votes.get(voter) : undefined))
    if (tallied !== 'won' || this.role === 'candidate') return tallied
    if (this.#richer.size > 0) return 'lost'
    if ([...accepted].some((id) => isVoter(membership, id) && !this.#votes.has(id))) return 'pending'
    return this.tick() || this.#everyVote((vote) => vote !== undefined) ? 'won' : 'pending'
  }

  #everyVote(holds: (vote: boolean | undefined) => boolean): boolean {
    const { membership } = this.#node
    return membersOf(membership).every((voter) => !isVoter(membership, voter) || holds(this.#votes.get(voter)))
  }

  get #trusted(): Tally {
    return tally(this.#node.membership, (voter) => (this.#doubts.has(voter) ? undefined : this.#votes.get(voter)))
  }
}
