/**
 * Admission to the Raft log. What arrives in one turn of the event loop leaves as few entries at the turn's end; what
 * waits for its commit is found again by its index.
 *
 * Every request ends exactly once:
 *   stored                      its entry is committed (sync replication) or stable here (async replication, in bounds); of
 *                               one with a command, applied
 *   BROKER_NOT_LEADER / _BUSY   it was never proposed, or a committed entry of another term holds its index: not stored
 *   BROKER_DISK_FULL            it was never proposed: no quorum has room
 *   BROKER_UNDECIDED            it was proposed, and its fate was not known in time
 *
 * Losing leadership decides nothing: the next leader may hold the entry and commit it, so the flight waits on.
 */
import { assert, present } from '../../lib/assert.ts'
import { type Clock, oncePerTurn, type Timer } from '../../lib/clock.ts'
import { TransitMap } from '../../lib/transit-map.ts'
import { draftLength, draftMessages, type MessagesDraft } from '../../message/batch-draft.ts'
import type { RecordDraft } from '../../message/record.ts'
import type { ProposeRefusal } from '../../raft/core/core.ts'
import type { EntryId } from '../../raft/protocol/types.ts'
import { encodeCommand, versionOf } from '../metadata/command-codec.ts'
import { CommitAcks } from './commit-acks.ts'
import { EarlyAcks, type EarlyAcksDeps } from './early-acks.ts'
import { ExclusiveChanges } from './exclusive-changes.ts'
import { LogBacklog, SWEEP_PERIOD_MS } from './log-backlog.ts'
import type { Leadership } from './leadership.ts'
import type { AckWhen, Command, Proposals, Stored } from '../common/ports.ts'
import { busy, diskFull, notLeader, undecided } from './proposal-outcomes.ts'
import { draftsOf, flightOf, storedOf, type Done, type Draft, type Flight, type Item } from './proposal-flight.ts'
import { ProposalQueue } from './proposal-queue.ts'
import type { QueueCounters } from './queue-counters.ts'
import { everyUnlessStalled } from './stall.ts'

export interface ProposalOptions {
  /** Records and commands admitted and not yet decided; more is answered BROKER_BUSY, but for one that is larger by itself. */
  readonly maxInFlightBytes: number
  readonly maxEntryBytes: number
  /** How long records may wait for the log, see `LogBacklog` (RocketMQ waitTimeMillsInSendQueue). Infinity: any time. */
  readonly queueWaitMs: number
  /** After this long a request is answered, decided or not. Below the stock client's 3 s. */
  readonly decideWithinMs: number
  /** Async replication: what may be acknowledged and not yet committed. Beyond either, acknowledgements wait for the commit. */
  readonly maxUnreplicatedBytes: number
  readonly maxUnreplicatedMs: number
}

export interface ProposalsDeps {
  readonly log: {
    propose(draft: Draft): EntryId | undefined
    proposeRefusal(): ProposeRefusal | undefined
    /** Sends and writes what was proposed in this turn, now. */
    flush(): void
  }
  readonly leadership: Pick<Leadership, 'isReady' | 'isReadOnly' | 'term'>
  readonly counters: QueueCounters
  readonly replication: () => 'sync' | 'async'
  readonly mayBegin: EarlyAcksDeps['mayBegin']
  /** A command is about to be proposed: what it wants to be true from its own place in the log on begins now. */
  readonly proposing: (command: Command) => void
  /** The highest version of table commands that every voter understands. */
  readonly commandVersion: () => number
  readonly clock: Clock
  readonly options: ProposalOptions
}

/** What a command without records is taken to weigh. */
const COMMAND_BYTES = 256

export class LocalProposals implements Proposals {
  readonly #deps: ProposalsDeps
  readonly #queue: ProposalQueue
  readonly #flights = new TransitMap<number, Flight>()
  readonly #exclusive = new ExclusiveChanges()
  readonly #backlog: LogBacklog
  readonly #proposeAtEndOfTurn: () => void
  #flightBytes = 0
  /** Runs while something waits: a node that nobody sends to has nothing to look at. */
  #sweep: Timer | undefined
  #stableIndex = 0
  readonly #early: EarlyAcks
  readonly #atCommit: CommitAcks

  constructor(deps: ProposalsDeps) {
    this.#deps = deps
    this.#queue = new ProposalQueue(deps.options)
    this.#backlog = new LogBacklog(deps.options.queueWaitMs)
    this.#early = new EarlyAcks({ ...deps, flights: this.#flights, bounds: deps.options })
    this.#atCommit = new CommitAcks({ ...deps, flights: this.#flights })
    this.#proposeAtEndOfTurn = oncePerTurn(deps.clock, () => this.#propose())
  }

  /** As `EarlyAcks.bytes`. */
  get unreplicatedBytes(): number {
    return this.#early.bytes
  }

  get inFlightBytes(): number {
    return this.#queue.bytes + this.#flightBytes
  }

  refusalOf(bytes: number): Error | undefined {
    return this.#refusal(bytes, false)
  }

  records(
    drafts: readonly MessagesDraft[],
    done: (error: Error | undefined, stored: readonly Stored[] | undefined) => void,
    when: AckWhen = 'byMode',
  ): void {
    assert(drafts.length > 0, 'records need at least one draft')
    this.#admit(drafts, undefined, done, when)
  }

  command(command: Command): Promise<unknown> {
    return new Promise((resolve, reject) => {
      this.#admit([], command, (error, _stored, result) => (error === undefined ? resolve(result) : reject(error)))
    })
  }

  commandWithRecords(command: Command, drafts: readonly RecordDraft[]): Promise<readonly Stored[]> {
    return new Promise((resolve, reject) => {
      this.#admit(drafts, command, (error, stored) => (error === undefined ? resolve(stored ?? []) : reject(error)))
    })
  }

  /** Entries up to `index` are committed, and are about to be applied. False: somebody waits for that. */
  committed(index: number): boolean {
    return this.#atCommit.look(index, this.#flightBytes, (flight) => this.#answer(flight, undefined))
  }

  /** The state machine applied the entry `id`; `result` is what its command returned. */
  applied(id: EntryId, result: unknown): void {
    const flight = this.#flights.get(id.index)
    if (flight === undefined) return
    this.#land(id.index, flight)
    if (flight.term === id.term) this.#answer(flight, result)
    else for (const item of flight.items) this.#fail(item, notLeader('another leader took its place in the log'))
  }

  /** Everything up to `index` is stable here: in async replication that is the acknowledgement, within the bounds. */
  stable(index: number): void {
    this.#stableIndex = index
    this.#acknowledgeEarly()
  }

  /** A reset skipped entries: what became of flights up to `index` cannot be known. */
  skippedTo(index: number): void {
    for (const [at, flight] of this.#flights) {
      if (at > index) continue
      this.#land(at, flight)
      for (const item of flight.items) this.#fail(item, undecided('this node was reset'))
    }
  }

  /** Leadership came or went: what was queued and not proposed is settled now. */
  roleChanged(): void {
    if (this.#deps.leadership.isReady) this.#giveUpOlder(this.#deps.leadership.term)
    if (this.#deps.leadership.isReadOnly) this.#failSendsInFlight()
    this.#backlog.restart(this.#deps.clock.monotonicMs())
    this.#early.roleChanged()
    this.#atCommit.roleChanged()
    this.#schedule()
  }

  close(): void {
    this.#rest()
    for (const item of this.#queue.takeAll()) this.#drop(item, notLeader('this node stops'))
    for (const [index, flight] of this.#flights) {
      this.#land(index, flight)
      for (const item of flight.items) this.#fail(item, undecided('this node stops'))
    }
  }

  #admit(drafts: readonly MessagesDraft[], command: Command | undefined, done: Done, when: AckWhen = 'applied'): void {
    const { options, clock, commandVersion } = this.#deps
    const bytes = drafts.reduce((sum, draft) => sum + draftLength(draft), command === undefined ? 0 : COMMAND_BYTES)
    const records = drafts.reduce((sum, draft) => sum + draftMessages(draft), 0)
    const refusal =
      this.#refusal(bytes, command !== undefined) ??
      (command !== undefined && versionOf(command) > commandVersion()
        ? busy('not every node of the group understands it yet')
        : this.#exclusive.refusal(drafts, command))
    if (refusal !== undefined) return done(refusal, undefined, undefined)
    this.#exclusive.began(command)
    const nowMs = clock.monotonicMs()
    const deadlineMs = nowMs + options.decideWithinMs
    const item: Item = { drafts, records, command, bytes, queuedMs: nowMs, deadlineMs, when, done }
    this.#queue.push(item)
    this.#backlog.queued(bytes, nowMs)
    this.#sweep ??= everyUnlessStalled(clock, SWEEP_PERIOD_MS, () => this.#expire())
    this.#schedule()
  }

  /** Why so many bytes of records, or a command, would not be taken now. */
  #refusal(bytes: number, isCommand: boolean): Error | undefined {
    const { leadership, log, options, clock } = this.#deps
    if (leadership.isReadOnly) return diskFull()
    if (!leadership.isReady) return notLeader('this node does not lead')
    // One always goes: with all that it brings a message may be larger than its body.
    if (this.inFlightBytes > 0 && this.inFlightBytes + bytes > options.maxInFlightBytes)
      return busy(`${this.inFlightBytes} bytes are in flight`)
    // Commands are few, and others wait for them.
    if (isCommand || this.#backlog.admits(bytes, clock.monotonicMs())) return undefined
    if (log.proposeRefusal() === 'transferring') return undefined
    return busy(`${this.#backlog.bytes} bytes wait for the log, which is behind`)
  }

  #schedule(): void {
    if (!this.#queue.isEmpty) this.#proposeAtEndOfTurn()
  }

  /** Turns the queue into entries until it is empty or the log takes no more now. */
  #propose(): void {
    const { log, leadership, clock } = this.#deps
    const nowMs = clock.monotonicMs()
    let isProposed = false
    while (!this.#queue.isEmpty) {
      const refusal = leadership.isReady ? log.proposeRefusal() : 'notLeader'
      // A window that is full opens with the next commit; a transfer ends with a change of role. Both schedule again.
      if (refusal === 'busy' || refusal === 'transferring') break
      if (refusal === 'diskFull') {
        for (const item of this.#queue.takeAll()) this.#drop(item, diskFull())
        break
      }
      if (refusal === 'notLeader') {
        for (const item of this.#queue.takeAll()) this.#drop(item, notLeader('leadership moved before it was proposed'))
        return
      }
      const items = this.#queue.take(this.#backlog.room(nowMs), this.#backlog.isLogEmpty)
      if (items.length === 0) break
      this.#launch(items)
      isProposed = true
    }
    if (isProposed) log.flush()
  }

  #launch(items: readonly Item[]): void {
    const { counters, log, clock } = this.#deps
    const first = present(items[0], 'an entry has an item')
    const records = draftsOf(items)
    const queueOffsets = counters.take(records)
    let bytes = 0
    for (const item of items) bytes += item.bytes
    const command = first.command === undefined ? undefined : encodeCommand(first.command, this.#deps.commandVersion())
    if (first.command !== undefined) this.#deps.proposing(first.command)
    const draft: Draft = { entry: { records, queueOffsets, command }, placed: undefined }
    const id = log.propose(draft)
    // `proposeRefusal` was asked in this same turn of the code: nothing can have changed since.
    assert(id !== undefined && draft.placed !== undefined, 'the log takes what it did not refuse')
    for (const item of items) item.drafts = []
    this.#flightBytes += bytes
    this.#backlog.logged(bytes, clock.monotonicMs())
    assert(!this.#flights.has(id.index), 'an index is in flight once')
    const { placed } = draft
    this.#flights.set(id.index, flightOf(id, { items, queueOffsets, placed, bytes, proposedMs: clock.monotonicMs() }))
  }

  /**
   * A leader that is ready has applied an entry of its own term and all before it. What it had proposed in an older term
   * and did not apply was cut off by another leader: nothing tells of it any more, and it would fill the log for ever.
   */
  #giveUpOlder(term: number): void {
    for (const [index, flight] of this.#flights) {
      if (flight.term === term) continue
      this.#land(index, flight)
      for (const item of flight.items) this.#fail(item, undecided('another leader cut it off'))
    }
  }

  /** Their entries stay in the log and are written once there is room. Producers are told why now, not at the deadline. */
  #failSendsInFlight(): void {
    for (const [, { items }] of this.#flights) {
      for (const item of items) if (item.command === undefined) this.#fail(item, undecided('disk full'))
    }
  }

  #answer(flight: Flight, result: unknown): void {
    this.#drain(flight)
    let from = 0
    for (const item of flight.items) {
      this.#answerItem(flight, item, from, result)
      from += item.records
    }
  }

  #answerItem(flight: Flight, item: Item, from: number, result: unknown): void {
    const { done } = item
    if (done === undefined) return
    item.done = undefined
    done(undefined, storedOf(flight, from, from + item.records), result)
  }

  #acknowledgeEarly(): void {
    this.#early.look(this.#stableIndex, (flight, item, from) => {
      this.#answerItem(flight, item, from, undefined)
      if (flight.earlyBytes === flight.bytes) this.#drain(flight)
    })
  }

  #land(index: number, flight: Flight): void {
    this.#flights.take(index)
    this.#flightBytes -= flight.bytes
    this.#early.landed(flight)
    this.#exclusive.ended(flight.items[0]?.command)
    this.#drain(flight)
    this.#schedule()
  }

  /** Nobody behind it waits for it any more: it is acknowledged, or its fate is known. */
  #drain(flight: Flight): void {
    if (flight.isDrained) return
    flight.isDrained = true
    this.#backlog.drained(flight.bytes, flight.proposedMs, this.#deps.clock.monotonicMs())
    // There is room in the log now.
    this.#schedule()
  }

  /** Answers what waited too long: queued items were certainly not stored, flights may or may not be. */
  #expire(): void {
    if (this.#queue.isEmpty && this.#flights.size === 0) return this.#rest()
    const { log, clock } = this.#deps
    const nowMs = clock.monotonicMs()
    const isTransferring = log.proposeRefusal() === 'transferring'
    if (isTransferring) this.#backlog.restart(nowMs)
    else this.#backlog.look(nowMs)
    for (const item of this.#queue.takeExpired(nowMs, this.#backlog.patienceMs, isTransferring)) {
      this.#drop(item, busy('the log did not take it in time'))
    }
    const late = this.#deps.leadership.isReadOnly ? 'disk full' : 'no quorum confirmed it in time'
    const oldest = this.#flights.first()?.[1]
    if (oldest?.isDrained === false && !isTransferring) this.#backlog.waited(oldest.proposedMs, nowMs)
    for (const [, flight] of this.#flights) {
      if ((flight.items[0]?.deadlineMs ?? Infinity) > nowMs) break
      // The flight itself stays: its bytes are in the log until it is decided.
      for (const item of flight.items) {
        if (item.deadlineMs <= nowMs) this.#fail(item, undecided(late))
      }
    }
    this.#acknowledgeEarly()
    this.#schedule()
  }

  #rest(): void {
    this.#sweep?.cancel()
    this.#sweep = undefined
  }

  /** An item that left the queue and was never proposed. */
  #drop(item: Item, error: Error): void {
    this.#backlog.withdrawn(item.bytes, this.#deps.clock.monotonicMs())
    this.#exclusive.ended(item.command)
    this.#fail(item, error)
  }

  #fail(item: Item, error: Error): void {
    const done = item.done
    if (done === undefined) return
    item.done = undefined
    done(error, undefined, undefined)
  }
}
