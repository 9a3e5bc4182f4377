/**
 * The replicated heart of a node: Raft over its log, the state machine with its tables, and the door to both. Built once
 * the node's state is open.
 */
import { sleep } from '../lib/clock.ts'
import { Replica } from '../raft/driver/replica.ts'
import { isRemoved, membersOf } from '../raft/membership/memberships.ts'
import type { ReplicaEvents, ResetMeta } from '../raft/protocol/ports.ts'
import { isResetRefusal } from '../raft/snapshot/snapshot-receiver.ts'
import { COMMAND_VERSION } from '../broker/peers/peer-wire.ts'
import type { Leadership } from '../broker/replication/leadership.ts'
import type { Command, Proposals } from '../broker/common/ports.ts'
import type { NodeState } from './node-state.ts'
import { Members } from '../broker/cluster/members.ts'
import { placesOfFile } from '../broker/peers/peer-addresses.ts'
import { membershipOfFile, proposalOptionsOf, raftConfigOf, slaveAckOptionsOf } from './core-options.ts'
import type { NodeNetwork } from './node-network.ts'
import type { BrokerOptions } from '../broker/config/options.ts'
import type { Draft } from '../broker/replication/proposal-flight.ts'
import { deletedTopic } from '../broker/replication/deleted-topic.ts'
import { LocalProposals } from '../broker/replication/proposals.ts'
import { QueueCounters } from '../broker/replication/queue-counters.ts'
import { raftLog } from '../broker/replication/raft-log.ts'
import { checkReceived } from '../broker/replication/received-entries.ts'
import type { BrokerParts } from './running-broker.ts'
import { entryReader, withGivenUp, StateMachine, type AppliedEntry } from '../broker/replication/state-machine.ts'
import { EarlyGate } from '../broker/replication/early-gate.ts'
import { notLeader } from '../broker/replication/proposal-outcomes.ts'
import { SlaveAcks } from '../broker/replication/slave-acks.ts'
import { forwardCommands } from '../broker/cluster/forwarded-commands.ts'
import { refusal } from '../broker/common/errors.ts'
import { asksForFlush } from '../broker/replication/flush-changes.ts'
import { lossCommands } from '../broker/metadata/losses.ts'
import { isTimerRemoval } from '../broker/schedule/timer-removals.ts'
import type { NodeTables } from './node-tables.ts'

export interface NodeCoreDeps {
  readonly options: BrokerOptions
  readonly parts: BrokerParts
  readonly state: NodeState
  readonly tables: NodeTables
  readonly network: NodeNetwork
  readonly leadership: Leadership
  /** An entry was applied, with its command if it has one. */
  readonly applied: (entry: AppliedEntry, command: Command | undefined) => void
  /** The log says, for good, that this node is no member any more. */
  readonly removed: () => void
  /** The group has gone on without what is committed here behind `index`: the node ends with `BROKER_LOG_DIVERGED`. */
  readonly outvoted: (index: number) => void
  /** Messages arrived: who waits for them is woken. */
  readonly settled: () => void
  readonly fatal: (error: Error) => void
}

const DECIDED_LOOK_MS = 5

export class NodeCore {
  readonly replica: Replica<Draft>
  readonly machine: StateMachine
  /** For processors: commands are proposed wherever the leader is. */
  readonly proposals: Proposals
  readonly counters: QueueCounters
  readonly members: Members
  /** Of a SYNC_MASTER. */
  readonly slaveAcks: SlaveAcks | undefined
  readonly #local: LocalProposals
  readonly #earlyGate: EarlyGate
  readonly #deps: NodeCoreDeps
  #isReplacing = false

  constructor(deps: NodeCoreDeps) {
    this.#deps = deps
    const { options, parts, state, leadership, network } = deps
    const { clock, log } = parts
    const ownId = options.nodeId
    this.machine = this.#newMachine()
    this.replica = this.#newReplica()
    this.members = new Members({
      ownId,
      replica: this.replica,
      leadership,
      placesOfFile: placesOfFile(options),
      isOfMaster: options.role !== undefined,
      clock,
      log,
    })
    this.slaveAcks = this.#newSlaveAcks()
    this.counters = new QueueCounters(state.store)
    this.#earlyGate = this.#newEarlyGate()
    this.#local = this.#newLocalProposals()
    this.proposals = forwardCommands({
      local: this.#local,
      leadership,
      locator: network.locator,
      peers: network.peers,
      ownId,
      timeoutMs: options.forwardTimeoutMs,
    })
    leadership.onChange(() => {
      if (leadership.isReady) this.counters.clear()
      this.#local.roleChanged()
    })
  }

  /** Bytes that a leader has taken and not decided, and of those acknowledged and not known to be committed. */
  get undecided(): Pick<LocalProposals, 'inFlightBytes' | 'unreplicatedBytes'> {
    return this.#local
  }

  /** Whether a leader's state is taking the place of what this node has. */
  get isReplacing(): boolean {
    return this.#isReplacing
  }

  start(): void {
    const { peers } = this.#deps.network
    this.replica.applied(this.machine.appliedIndex)
    this.replica.start()
    peers.attachRaft(this.replica)
  }

  /**
   * Before a clean stop, once leadership is given away if somebody takes it: resolves when all that came to this node is
   * decided, or after `withinMs`. Who still leads takes nothing new, or it would have no end.
   */
  async decided(withinMs: number): Promise<void> {
    const { leadership, network, parts } = this.#deps
    if (leadership.isReady) network.door.close()
    const untilMs = parts.clock.monotonicMs() + withinMs
    while (this.#local.inFlightBytes > 0 && parts.clock.monotonicMs() < untilMs)
      await sleep(parts.clock, DECIDED_LOOK_MS)
  }

  /** Nothing is applied any more. Resolves when nothing of it touches the disk. */
  async stop(): Promise<void> {
    const stopped = this.replica.stop()
    // A write that waits for room on the disk may wait for ever, and nobody was answered for it.
    this.#deps.state.log.endWaits()
    await stopped
    this.machine.stop()
    this.#local.close()
    this.slaveAcks?.close()
  }

  /** Applies what is committed: to the tables, then to queues and indexes. */
  #newMachine(): StateMachine {
    const { parts, state, tables, leadership, applied, settled, fatal } = this.#deps
    const { store, log, givenUp } = state
    return new StateMachine(
      {
        readEntries: entryReader(withGivenUp(log, givenUp), parts.clock),
        tables: tables.byName,
        begin: (entry) => tables.begin(entry.id),
        dispatch: (entry) => store.apply(entry.frame),
        passedOver: (entry, command) => {
          const topic = deletedTopic(command)
          if (topic !== undefined) store.deleteTopic(topic, entry.id.index)
          if (isTimerRemoval(command)) tables.timers.apply(command.op, command.args)
        },
        applied: (entry, command, result) => {
          this.replica.applied(entry.id.index)
          leadership.applied(entry.id.term)
          applied(entry, command)
          this.#local.applied(entry.id, result)
        },
        settled,
        ease: () => store.ease(),
        fatal,
        clock: parts.clock,
      },
      startOf(state, tables),
    )
  }

  /** Raft over this node's log. */
  #newReplica(): Replica<Draft> {
    const { options, parts, state, network } = this.#deps
    const { store } = state
    return new Replica<Draft>({
      id: options.nodeId,
      config: raftConfigOf(options),
      peers: membershipOfFile(options),
      store: raftLog(state.log, {
        isRoomTaken: () => state.reserve.isLent,
        setDurable: (durable) => state.setDurable(durable),
        mayCut: (index) => {
          // Queues may stand at a later entry than the tables.
          if (index >= Math.max(this.machine.committedIndex, store.appliedIndex)) return
          this.#deps.outvoted(index)
          throw outvoted(options.nodeId, index)
        },
        checkReceived,
        open: () => state.openReset(),
        apply: (meta, chunks) => this.#replace(meta, chunks),
      }),
      stableStore: state.stableStore,
      transport: network.peers,
      clock: parts.clock,
      random: parts.random,
      events: this.#events(),
      log: parts.log,
    })
  }

  #newSlaveAcks(): SlaveAcks | undefined {
    const { options, parts, state } = this.#deps
    const wanted = slaveAckOptionsOf(options)
    if (wanted === undefined) return undefined
    const byteLength = (first: number, last: number): number => state.log.byteLength(first, last)
    return new SlaveAcks({ replica: this.replica, byteLength, clock: parts.clock, options: wanted })
  }

  #newEarlyGate(): EarlyGate {
    const { options, state, tables, leadership, fatal } = this.#deps
    return new EarlyGate({
      file: state.early,
      group: {
        earlyTerm: () => tables.losses.early.term,
        tell: async (term) => {
          // The file was written meanwhile. Named by another term, this one would never be accounted for.
          if (leadership.term !== term) throw notLeader(`term ${term} is over`)
          await this.#local.command(lossCommands.early({ term, maxBytes: options.maxUnreplicatedBytes }))
        },
      },
      opened: () => this.#local.stable(this.replica.status().stableIndex),
      fatal,
    })
  }

  /** The door to this node's log; open while it leads. */
  #newLocalProposals(): LocalProposals {
    const { options, parts, tables, leadership, network } = this.#deps
    return new LocalProposals({
      log: this.replica,
      leadership,
      counters: this.counters,
      replication: () => tables.mode.current?.replication ?? 'sync',
      mayBegin: (term, all) => this.#earlyGate.isOpen(term, all),
      proposing: (command) => {
        if (asksForFlush(command)) this.replica.demand('durable')
      },
      commandVersion: () => network.peers.commandVersionOf(membersOf(this.replica.status().members), COMMAND_VERSION),
      clock: parts.clock,
      options: proposalOptionsOf(options),
    })
  }

  #events(): ReplicaEvents {
    const { leadership, network, options, removed, fatal } = this.#deps
    return {
      committed: (index) => {
        const isAwaited = !this.machine.isCaughtUp || !this.#local.committed(index)
        this.machine.committed(index, isAwaited)
      },
      roleChanged: (role) => leadership.roleChanged(role),
      readOnly: (isReadOnly) => leadership.readOnlyChanged(isReadOnly),
      // What a truncation cut off is decided when an entry is committed in its place.
      truncated: () => {},
      stable: (index) => this.#local.stable(index),
      members: (current, committed) => {
        network.membersChanged(current, committed)
        this.members.changed(current, committed)
        if (isRemoved(committed.membership, options.nodeId)) removed()
      },
      // `#replace` did what there is to do.
      reset: () => {},
      learnersMoved: () => this.slaveAcks?.look(),
      fatal,
    }
  }

  /** A leader replaces what this node has: nothing is applied until it is done, or given up. */
  async #replace(meta: ResetMeta, chunks: AsyncIterable<Uint8Array>): Promise<void> {
    this.machine.stop()
    this.#isReplacing = true
    try {
      await this.#deps.state.replace(meta, chunks)
    } catch (error) {
      // What is half replaced is applied to by nobody: the node ends, and its next start finishes the reset.
      if (isResetRefusal(error)) this.#restart()
      throw error
    }
    this.#restart()
  }

  #restart(): void {
    this.#isReplacing = false
    const { tables, state } = this.#deps
    const start = startOf(state, tables)
    this.#local.skippedTo(start.appliedIndex)
    this.replica.applied(start.appliedIndex)
    this.machine.restart(start)
  }
}

function outvoted(id: string, index: number): Error {
  return refusal(
    'BROKER_LOG_DIVERGED',
    `the leader's log lacks what ${id} has committed behind entry ${index}: others lost it with their power; ${id} keeps those ` +
      'messages (raftmq lost list) and its data (the folder former), and begins anew',
  )
}

/** Where applying goes on: behind what both queues and tables have; each passes over what it has already. */
function startOf(
  state: NodeState,
  tables: NodeTables,
): { readonly appliedIndex: number; readonly tablesIndex: number } {
  const appliedIndex = Math.max(state.log.start.index, Math.min(state.store.appliedIndex, tables.standsAt))
  return { appliedIndex, tablesIndex: tables.standsAt }
}
