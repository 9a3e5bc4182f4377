/**
 * Gathers what one turn of the event loop sends to one destination into one batch request: a request costs client and
 * broker more than a message does. Nobody waits for company: a message that is alone leaves as the plain send it is, at
 * the end of the same turn (RocketMQ DefaultMQProducer `autoBatch`, ProduceAccumulator, which wait by a timer).
 *
 * Towards the caller each message stays a send of its own: it has its own place and offset id, and a batch that the
 * broker refuses is sent again message by message, so that one illegal message does not speak for its neighbours.
 */
import { present } from '../../lib/assert.ts'
import type { Clock } from '../../lib/clock.ts'
import { errorCode } from '../../lib/errors.ts'
import { PropertyName } from '../../message/properties.ts'
import { isRetryTopic } from '../../message/topic-name.ts'
import { queueKey } from '../core/message-queue.ts'
import type { Given } from '../core/options.ts'
import type { BatchOptions } from './producer-options.ts'
import { isDelayed } from './outgoing-message.ts'
import type { OutgoingMessage, PreparedMessage } from './outgoing-message.ts'
import { type Done, tell } from './settling.ts'

/** `Handle`: what a message that left by itself is given up by. */
export interface BatcherDeps<Result, Handle> {
  readonly clock: Clock
  readonly limits: Given<BatchOptions>
  /** Sends two members or more; they share the first one's destination. */
  sendBatch(first: OutgoingMessage, members: readonly PreparedMessage[], done: BatchDone<Result>): void
  /** Sends one message to the destination of `first`. `done` is called once, also when it is given up. */
  sendAlone(first: OutgoingMessage, prepared: PreparedMessage, done: Done<Result>): Handle
  giveUp(alone: Handle, error: Error): void
  /** What a turn gathered was sent. */
  flushed(): void
  /** Messages that were sent and not answered. */
  inFlight(): number
}

/** `unpack`: the members as they were given, out of the batch's bytes. */
export type BatchDone<Result> = (
  error: Error | undefined,
  results: Result[] | undefined,
  unpack: () => readonly PreparedMessage[],
) => void

interface Member<Result, Handle> {
  /** Undefined while a batch has it: that has a copy, and thousands wait for their answers. */
  prepared: PreparedMessage | undefined
  /** Undefined once it is answered, given up, or on its way by itself. */
  done: Done<Result> | undefined
  alone: Handle | undefined
}

interface Gathering<Result, Handle> {
  readonly first: OutgoingMessage
  readonly members: Member<Result, Handle>[]
  bytes: number
  isSent: boolean
}

/**
 * What a turn has for any queue goes to several, in equal shares: of the jobs of one `Promise.all` each consumer of a group has some.
 * Where more is in flight, batches follow each other from queue to queue, and in shares a pipeline is a tenth slower.
 */
const SHARED_BELOW_IN_FLIGHT = 1_024
const SHARES_MAX = 4
const SHARE_MESSAGES_MIN = 16

/** What a member adds to its own body and properties in the batch's encoding. */
const MEMBER_OVERHEAD_BYTES = 22

/** Properties with which a message is more than a message to store (RocketMQ DefaultMQProducer.canBatch, and WAIT). */
const NOT_IN_BATCHES: readonly string[] = [
  PropertyName.WAIT,
  PropertyName.DELAY,
  PropertyName.TRAN_MSG,
  PropertyName.PGROUP,
  // Who replies needs the cluster's name, which a broker adds to single messages only.
  PropertyName.REPLY_TO_CLIENT,
  PropertyName.TIMER_DELAY_SEC,
  PropertyName.TIMER_DELAY_MS,
  PropertyName.TIMER_DELIVER_MS,
]

export class Batcher<Result, Handle> {
  readonly #deps: BatcherDeps<Result, Handle>
  #gatherings = new Map<string, Gathering<Result, Handle>>()
  #isFlushAsked = false
  #messages = 0
  #bytes = 0

  constructor(deps: BatcherDeps<Result, Handle>) {
    this.#deps = deps
  }

  /** Messages that wait for the end of the turn. */
  get messages(): number {
    return this.#messages
  }

  /** Bytes of their bodies and properties. */
  get bytes(): number {
    return this.#bytes
  }

  /** Whether the message may ride in a batch: nothing but a message, not compressed, not too large. */
  takes(message: OutgoingMessage, prepared: PreparedMessage): boolean {
    if (isDelayed(message) || prepared.sysFlag !== 0 || isRetryTopic(message.topic)) return false
    const { properties } = message
    if (properties !== undefined && NOT_IN_BATCHES.some((name) => Object.hasOwn(properties, name))) return false
    return weight(prepared) <= this.#deps.limits.maxBytes
  }

  /** Returns a function that gives this one message up. */
  add(message: OutgoingMessage, prepared: PreparedMessage, done: Done<Result>): (error: Error) => void {
    const { limits } = this.#deps
    const key = destination(message)
    const bytes = weight(prepared)
    let gathering = this.#gatherings.get(key)
    if (gathering !== undefined && gathering.bytes + bytes > limits.maxBytes) {
      this.#gatherings.delete(key)
      this.#send(gathering)
      gathering = undefined
    }
    const member: Member<Result, Handle> = { prepared, done, alone: undefined }
    if (gathering === undefined) {
      gathering = { first: message, members: [member], bytes, isSent: false }
      this.#gatherings.set(key, gathering)
    } else {
      gathering.members.push(member)
      gathering.bytes += bytes
    }
    this.#messages += 1
    this.#bytes += bytes
    if (gathering.members.length >= limits.maxMessages) {
      this.#gatherings.delete(key)
      this.#send(gathering)
    } else this.#askFlush()
    const into = gathering
    return (error) => {
      if (!into.isSent && member.done !== undefined) this.#left(preparedOf(member))
      if (member.alone === undefined) settle(member, error, undefined)
      else this.#deps.giveUp(member.alone, error)
    }
  }

  /** Sends what was gathered for the destination of `message`, which is about to leave by itself: order is kept. */
  flushBefore(message: OutgoingMessage): void {
    if (this.#gatherings.size === 0) return
    const key = destination(message)
    const gathering = this.#gatherings.get(key)
    if (gathering === undefined) return
    this.#gatherings.delete(key)
    this.#send(gathering)
  }

  /** Sends whatever was gathered. */
  flush(): void {
    const gathered = this.#gatherings
    // Who is answered at once may send again at once: that is for the next flush. And not by `clear`: see `TransitMap`.
    this.#gatherings = new Map()
    for (const gathering of gathered.values()) this.#send(gathering)
    this.#deps.flushed()
  }

  #askFlush(): void {
    if (this.#isFlushAsked) return
    this.#isFlushAsked = true
    const flush = (): void => {
      this.#isFlushAsked = false
      this.flush()
    }
    const { clock, limits } = this.#deps
    if (limits.lingerMs === 0) clock.endOfTurn(flush)
    else clock.after(limits.lingerMs, flush)
  }

  #send(gathering: Gathering<Result, Handle>): void {
    const { first } = gathering
    gathering.isSent = true
    if (gathering.members.length === 1) return this.#sendOnly(gathering)
    const members = gathering.members.filter((member) => member.done !== undefined)
    const prepared = members.map(preparedOf)
    for (const one of prepared) this.#left(one)
    if (members.length < 2) return this.#sendEach(first, members)
    const isShared = isForAnyQueue(first) && this.#deps.inFlight() < SHARED_BELOW_IN_FLIGHT
    const length = isShared ? shareOf(members.length) : members.length
    for (let at = 0; at < members.length; at += length) {
      this.#sendShare(first, members.slice(at, at + length), prepared.slice(at, at + length))
    }
  }

  #sendShare(
    first: OutgoingMessage,
    members: readonly Member<Result, Handle>[],
    prepared: readonly PreparedMessage[],
  ): void {
    for (const member of members) member.prepared = undefined
    this.#deps.sendBatch(first, prepared, (error, results, unpack) => {
      const code = errorCode(error)
      if (code === 'CLIENT_REFUSED' || code === 'CLIENT_MESSAGE_ILLEGAL') {
        const unpacked = unpack()
        for (const [n, member] of members.entries()) member.prepared = unpacked[n]
        this.#sendEach(first, members)
      } else for (let n = 0; n < members.length; n++) settle(members[n], error, results?.[n])
    })
  }

  /** Of many topics, most have one message in a turn. */
  #sendOnly({ first, members }: Gathering<Result, Handle>): void {
    for (const member of members) if (member.done !== undefined) this.#left(preparedOf(member))
    this.#sendEach(first, members)
  }

  /** A message waits no more. */
  #left(prepared: PreparedMessage): void {
    this.#messages -= 1
    this.#bytes -= weight(prepared)
  }

  /** Each is the sender's from now on: with many topics there are many on their way, and nothing of this holds them. */
  #sendEach(first: OutgoingMessage, members: readonly Member<Result, Handle>[]): void {
    for (const member of members) {
      const { done } = member
      if (done === undefined) continue
      member.done = undefined
      member.alone = this.#deps.sendAlone(first, preparedOf(member), done)
    }
  }
}

function settle<Result, Handle>(
  member: Member<Result, Handle> | undefined,
  error: Error | undefined,
  result: Result | undefined,
): void {
  const done = member?.done
  if (member === undefined || done === undefined) return
  member.done = undefined
  tell(done, error, result)
}

function preparedOf({ prepared }: Member<never, unknown>): PreparedMessage {
  return present(prepared, 'a message that no batch has')
}

const isForAnyQueue = ({ queue, shardingKey }: OutgoingMessage): boolean =>
  queue === undefined && shardingKey === undefined

function shareOf(messages: number): number {
  const shares = Math.max(1, Math.min(SHARES_MAX, Math.floor(messages / SHARE_MESSAGES_MIN)))
  return Math.ceil(messages / shares)
}

function destination({ topic, queue, shardingKey }: OutgoingMessage): string {
  if (queue !== undefined) return `${topic} queue ${queueKey(queue)}`
  return shardingKey === undefined ? topic : `${topic} key ${shardingKey}`
}

/** What a message adds to a batch. */
export function weight(prepared: PreparedMessage): number {
  return prepared.body.length + prepared.properties.length + MEMBER_OVERHEAD_BYTES
}
