/**
 * Cluster bootstrap. Runs once, when every configured node is reachable and empty, and is coordinated by the voter with
 * the lowest id. It only makes nodes voters; the cluster id is assigned by the first log entry.
 *
 * 1. The coordinator sends `formAsk` to all nodes. Each replies with its incarnation and whether it is empty.
 * 2. If all are empty, the coordinator becomes a voter, persists that, and sends `form` with each node's incarnation.
 * 3. A node that restarted in between (possibly with another disk) has a new incarnation and ignores `form`.
 *
 * A crash in between leaves voters with an empty log that never voted. They still report "empty", so step 1 repeats.
 */
import type { Random } from '../../lib/prng.ts'
import type { Form, FormAnswer, FormAsk } from '../protocol/message.ts'
import { raftErrors } from '../protocol/errors.ts'
import { membersOf } from '../membership/memberships.ts'
import type { NodeState } from '../state/node-state.ts'
import type { LogState } from '../protocol/ports.ts'
import { hasQuorum } from '../membership/quorum.ts'
import type { NodeId } from '../protocol/types.ts'

export class Bootstrap {
  readonly #node: NodeState
  #round = 0
  #answers = new Map<NodeId, FormAnswer>()
  #confirmed = new Set<NodeId>()
  #askAtMs = 0
  #pauseMs: number

  constructor(node: NodeState) {
    this.#node = node
    this.#pauseMs = node.config.heartbeatMs
  }

  get #isAsker(): boolean {
    const { membership, id, isVirgin } = this.#node
    return isVirgin && [...membership.voters].sort()[0] === id
  }

  /**
   * Retries until the cluster is bootstrapped. Retries start fast, because a running peer may not be listening yet, and
   * back off so that replies over high-latency links arrive within their round.
   */
  tick(): void {
    const { nowMs, config } = this.#node
    if (!this.#isAsker || nowMs < this.#askAtMs) return
    this.#askAtMs = nowMs + this.#pauseMs
    this.#pauseMs = Math.min(2 * this.#pauseMs, config.electionTimeoutMinMs)
    this.#ask()
  }

  /** Resets the backoff when a peer connects with a new incarnation. */
  peerStarted(): void {
    const { nowMs, config } = this.#node
    this.#pauseMs = config.heartbeatMs
    this.#askAtMs = nowMs + this.#pauseMs
    this.#ask()
  }

  /** Starts a new round and discards earlier replies. */
  #ask(): void {
    if (!this.#isAsker) return
    const { id, membership } = this.#node
    this.#round++
    this.#answers.clear()
    this.#confirmed.clear()
    const members = membersOf(membership)
    for (const to of members) {
      if (to !== id) this.#node.send({ type: 'formAsk', from: id, to, term: 0, round: this.#round, members })
    }
    this.#formIfAllAnswered()
  }

  asked(message: FormAsk): void {
    const { membership, isVirgin } = this.#node
    const alike = membersOf(membership).join() === message.members.join()
    this.#answer(message, isVirgin && alike && [...membership.voters].sort()[0] === message.from)
  }

  /** Returns true once a quorum of voters has confirmed, so that an election can start. */
  answered(message: FormAnswer): boolean {
    if (!this.#isAsker || message.round !== this.#round) return false
    if (message.filled && message.empty) this.#confirmed.add(message.from)
    this.#answers.set(message.from, message)
    if (!this.#confirmedAll()) this.#formIfAllAnswered()
    const { membership, id, filled } = this.#node
    return filled && hasQuorum(membership, (voter) => voter === id || this.#confirmed.has(voter))
  }

  /** Handles the coordinator's `form` message. */
  formed(message: Form): void {
    const { id, isVirgin, start, membership } = this.#node
    if (!isVirgin || message.start !== start) return
    if (membership.voters.includes(id)) this.#node.becomeFilled()
    this.#answer(message, true)
  }

  #answer({ from: to, round }: FormAsk | Form, empty: boolean): void {
    const { id: from, term, filled, start } = this.#node
    this.#node.send({ type: 'formAnswer', from, to, term, round, empty, filled, start })
  }

  #confirmedAll(): boolean {
    return (
      this.#node.filled && this.#node.membership.voters.every((id) => id === this.#node.id || this.#confirmed.has(id))
    )
  }

  #formIfAllAnswered(): void {
    const { id, membership } = this.#node
    for (const member of membersOf(membership)) {
      if (member !== id && this.#answers.get(member)?.empty !== true) return
    }
    this.#node.becomeFilled()
    for (const [to, answer] of this.#answers) {
      if (answer.filled || !membership.voters.includes(to)) continue
      this.#node.send({ type: 'form', from: id, to, term: 0, round: this.#round, start: answer.start })
    }
  }
}

/** Generates a random 128-bit cluster id, in hex. */
export function drawClusterId(random: Random): string {
  let id = ''
  for (let word = 0; word < 4; word++) id += random.integer(0, 0xffffffff).toString(16).padStart(8, '0')
  return id
}

/** Throws `RAFT_OTHER_CLUSTER` if the log and the hard state have different cluster ids. */
export function refuseOtherCluster(clusterId: string | null, state: LogState): void {
  const named = state.memberships.at(-1)?.membership.clusterId
  if (clusterId === null || named === undefined || named === clusterId) return
  throw raftErrors.create(
    'RAFT_OTHER_CLUSTER',
    `cluster id mismatch: the log belongs to cluster ${named}, the hard state to ${clusterId}`,
  )
}
