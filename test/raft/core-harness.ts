/** A test harness for a single `RaftCore`: messages in, messages out, with an ideal log and disk. */
import { seededRandom } from '../../src/lib/prng.ts'
import { raftConfig, type RaftConfig } from '../../src/raft/protocol/config.ts'
import { RaftCore, type Ready } from '../../src/raft/core/core.ts'
import type { Heartbeat, HeartbeatReply, Message } from '../../src/raft/protocol/message.ts'
import type { LogSink } from '../../src/raft/state/node-state.ts'
import type { HardState, Membership, MembershipEntry, TermRun } from '../../src/raft/protocol/types.ts'

export interface CoreHarnessOptions {
  readonly id?: string
  readonly voters?: readonly string[]
  readonly membership?: Membership
  /** The term of each entry, from index 1. */
  readonly log?: readonly number[]
  /** The membership entries among them. */
  readonly memberships?: readonly MembershipEntry[]
  readonly hardState?: Partial<HardState>
  readonly seed?: number
  readonly config?: Partial<RaftConfig>
  readonly nowMs?: number
}

/** A message without its `from` and `to` fields. */
export type MessageBody<Type extends Message['type']> = Omit<Extract<Message, { type: Type }>, 'to' | 'from'>

export interface AppendOptions {
  /** The leader's term. */
  readonly term: number
  /** The entry that precedes the new ones. */
  readonly after: readonly [index: number, term: number]
  /** The term of each new entry. */
  readonly terms?: readonly number[]
  readonly commit?: number
  /** Whether the entries must be fsynced before they are acknowledged. */
  readonly durable?: boolean
}

export class CoreHarness {
  readonly core: RaftCore
  readonly id: string
  readonly truncations: number[] = []
  /** The arguments of all `setDurable` calls. */
  readonly setDurableCalls: boolean[] = []
  /** Whether local appends become durable or only written. */
  isDurable = true
  nowMs: number
  /** Whether `appendFrames` succeeds. */
  acceptsFrames = true
  /** Whether `truncateAfter` succeeds. */
  canTruncate = true

  constructor(options: CoreHarnessOptions = {}) {
    this.id = options.id ?? 'a'
    this.nowMs = options.nowMs ?? 0
    const sink: LogSink = {
      appendEmpty() {},
      appendMembership() {},
      appendFrames: () => this.acceptsFrames,
      truncateAfter: (index) => {
        if (this.canTruncate) this.truncations.push(index)
        return this.canTruncate
      },
      setDurable: (durable) => this.setDurableCalls.push(durable),
      snapshotChunk() {},
      snapshotReply() {},
    }
    const terms = options.log ?? []
    const configured = options.membership ?? { voters: options.voters ?? ['a', 'b', 'c'], outgoing: [], learners: [] }
    this.core = new RaftCore({
      id: this.id,
      config: raftConfig(options.config),
      random: seededRandom(options.seed ?? 1),
      sink,
      hardState: {
        term: terms.at(-1) ?? 0,
        vote: null,
        isSynced: true,
        trusted: true,
        clusterId: null,
        ...options.hardState,
      },
      configured,
      logState: { start: { index: 0, term: 0 }, runs: runsOf(terms), memberships: options.memberships ?? [] },
      nowMs: this.nowMs,
    })
  }

  /** The term of each entry in the log. */
  get terms(): number[] {
    const terms: number[] = []
    for (const run of this.core.node.log.toRuns()) {
      for (let index = run.first; index <= run.last; index++) terms.push(run.term)
    }
    return terms
  }

  /** Delivers a message from `from` and returns the resulting messages to peers. */
  receive<Type extends Message['type']>(from: string, body: MessageBody<Type>): Message[] {
    // The compiler cannot see that adding `from` and `to` restores the omitted fields.
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion
    this.core.step({ ...body, from, to: this.id } as unknown as Message)
    return this.drain()
  }

  /** Replies to a heartbeat as a fully caught-up follower with the given health fields. */
  replyToHeartbeat(
    from: string,
    { term, session, round, sent }: Heartbeat,
    health: Pick<HeartbeatReply, 'diskBad' | 'diskFull' | 'unrepairableIndex'> = {},
  ): Message[] {
    const caughtUp = { sent, received: sent, match: sent, durable: sent, syncIncarnation: 0 }
    return this.receive<'heartbeatReply'>(from, {
      type: 'heartbeatReply',
      term,
      session,
      round,
      ...caughtUp,
      ...health,
    })
  }

  /** Advances time tick by tick and returns the messages sent. */
  wait(ms: number): Message[] {
    const out: Message[] = []
    for (let remainingMs = ms; remainingMs > 0; remainingMs -= 20) {
      this.nowMs += Math.min(20, remainingMs)
      this.core.tick(this.nowMs)
      out.push(...this.drain())
    }
    return out
  }

  /** Takes the pending output without processing it. */
  ready(): Ready {
    return this.core.ready()
  }

  /** Processes all output: stabilizes the log, delivers self-addressed messages and returns the others. */
  drain(): Message[] {
    const out: Message[] = []
    while (this.core.node.hasOutput || this.core.leaderState !== undefined) {
      const ready = this.core.ready()
      this.core.stabilized(ready.lastIndex, this.isDurable ? ready.lastIndex : 0)
      const messages = [...ready.messages, ...ready.afterStable]
      if (messages.length === 0) break
      for (const message of messages) {
        if (message.to === this.id) this.core.step(this.#capDurable(message))
        else out.push(message)
      }
    }
    return out
  }

  /** Caps the durable index of a self-acknowledgement, as the driver does. */
  #capDurable(message: Message): Message {
    if (message.type !== 'appendReply') return message
    return { ...message, durable: Math.min(message.durable, this.core.node.durable) }
  }

  /** Makes the node leader of the next term with the votes of `voters`. */
  elect(voters: readonly string[] = ['b']): Message[] {
    this.wait(1040)
    const { term } = this.core
    for (const voter of voters) {
      this.receive<'preVoteReply'>(voter, { type: 'preVoteReply', term: term + 1, granted: true })
    }
    const out: Message[] = []
    for (const voter of voters) {
      out.push(...this.receive<'voteReply'>(voter, { type: 'voteReply', term: term + 1, granted: true }))
    }
    return out
  }

  /** Delivers an acknowledgement up to `match` from `follower`. */
  ack(follower: string, match: number, durable = match): Message[] {
    const session = this.core.leaderState?.progress.get(follower)?.session ?? 0
    return this.receive<'appendReply'>(follower, {
      type: 'appendReply',
      term: this.core.term,
      session,
      match,
      end: match,
      durable,
      syncIncarnation: 0,
    })
  }

  /** Delivers an append from the leader `from`. */
  append(from: string, { term, after, terms = [], commit = 0, durable = true }: AppendOptions): Message[] {
    const [prevIndex, prevTerm] = after
    return this.receive<'append'>(from, {
      type: 'append',
      term,
      session: 1,
      prevIndex,
      prevTerm,
      runs: runsOf(terms, prevIndex),
      memberships: [],
      commit,
      durable,
    })
  }

  /** Delivers an append of term 2 that carries `membership` as entry 2. */
  receiveMembership(leader: string, membership: Membership, commit: number): Message[] {
    return this.receive<'append'>(leader, {
      type: 'append',
      term: 2,
      session: 1,
      prevIndex: 1,
      prevTerm: 1,
      runs: runsOf([2], 1),
      memberships: [{ index: 2, membership }],
      commit,
      durable: true,
    })
  }

  propose(): number {
    return this.core.propose().index
  }
}

/** Converts per-entry terms, starting at index `after + 1`, to runs. */
export function runsOf(terms: readonly number[], after = 0): TermRun[] {
  const runs: { term: number; first: number; last: number }[] = []
  for (const [at, term] of terms.entries()) {
    const index = after + 1 + at
    const last = runs.at(-1)
    if (last?.term === term) last.last = index
    else runs.push({ term, first: index, last: index })
  }
  return runs
}

export function ofType<Type extends Message['type']>(
  messages: readonly Message[],
  type: Type,
): Extract<Message, { type: Type }>[] {
  return messages.filter((message): message is Extract<Message, { type: Type }> => message.type === type)
}
