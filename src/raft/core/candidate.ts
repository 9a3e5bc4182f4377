/** A candidate: first asks whether it could win, which changes nothing (thesis §9.6), then stands (Raft §5.2). */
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
  /** Voters whose logs are in doubt, with the numbers of their starts. */
  readonly #doubts = new Map<NodeId, number>()
  /** Voters whose logs have more than this one, and can be led with. */
  readonly #richer = new Set<NodeId>()
  /**
   * Of who asks whether to stand again: how it stood in this term. A disk may take longer to save a vote than it has waited, and
   * what the peer is asked now it answers behind that. Were such votes forgotten, nobody would be elected while disks are slow.
   */
  readonly #stood: Candidate | undefined
  #deadlineMs: number

  /** `before`: what it was until now. */
  constructor(node: NodeState, role: 'preCandidate' | 'candidate', before?: Candidate) {
    this.role = role
    this.#node = node
    if (role === 'preCandidate' && before !== undefined)
      this.#stood = before.role === 'candidate' ? before : before.#stood
    this.#deadlineMs = drawDeadline(node)
  }

  /** Asks everybody. `transfer`: at the leader's own wish. */
  campaign(transfer: boolean): void {
    const node = this.#node
    const { index: lastIndex, term: lastTerm } = node.log.last
    const base = { from: node.id, lastIndex, lastTerm }
    if (this.role === 'preCandidate') {
      this.#votes.set(node.id, true)
      if (node.doubt.doubt !== undefined) this.#doubts.set(node.id, node.start)
    } else {
      node.enterTerm(node.term + 1)
      node.voteFor(node.id)
      node.send({ type: 'voteReply', from: node.id, to: node.id, term: node.term, granted: true, ...node.doubt })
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

  /** Returns whose votes `message` may have decided: its own, or those of before. */
  step(message: Message): Candidate {
    const replied = this.role === 'preCandidate' ? 'preVoteReply' : 'voteReply'
    if (message.type === replied) this.#answered(message)
    else if (this.#stood?.step(message).standing === 'won') return this.#stood
    return this
  }

  #answered(message: PreVoteReply | VoteReply): void {
    // An answer to an earlier question in the same term is an answer all the same.
    if (message.granted && message.type === 'preVoteReply' && message.term !== this.#node.term + 1) return
    this.#votes.set(message.from, message.granted)
    if (message.doubt === undefined) this.#doubts.delete(message.from)
    else this.#doubts.set(message.from, message.doubt)
    if (message.type === 'preVoteReply' && message.hasMore === true) this.#richer.add(message.from)
    else this.#richer.delete(message.from)
  }

  /** The peer is another process now: what the old one promised is asked for again. */
  forget(peer: NodeId): void {
    this.#stood?.forget(peer)
    this.#votes.delete(peer)
    this.#doubts.delete(peer)
    this.#richer.delete(peer)
  }

  /** Voters in doubt that this election stands on; empty where a quorum of others is enough. */
  get doubts(): ReadonlyMap<NodeId, number> {
    return this.#trusted === 'won' && !this.#doubts.has(this.#node.id) ? new Map() : this.#doubts
  }

  /**
   * A majority of votes that are in no doubt decides, for a candidate that is in none. Otherwise everybody must have
   * voted: then nothing that anybody still has is passed over. A node in doubt leaves it to the others if they are enough.
   * Safe beside Raft §5.4.1: of a unanimous election every quorum of before is part.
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
   * An operator gives up what the absent voters have, not what the `accepted` ones have. A majority can form without the best of
   * these logs (in a group of five, or when an absent voter returns), so each of them must say that it has no more.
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

  /** Whether `holds` of the vote of every voter. */
  #everyVote(holds: (vote: boolean | undefined) => boolean): boolean {
    const { membership } = this.#node
    return membersOf(membership).every((voter) => !isVoter(membership, voter) || holds(this.#votes.get(voter)))
  }

  get #trusted(): Tally {
    return tally(this.#node.membership, (voter) => (this.#doubts.has(voter) ? undefined : this.#votes.get(voter)))
  }
}
