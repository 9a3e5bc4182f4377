/** What links, their session and their connection need from one another. */
import type { Outcome } from '../../broker/extensions/jms/shapes.ts'
import type { SendRequest } from '../../broker/foundation/api/shapes.ts'
import type { Clock } from '../../lib/clock.ts'
import type { Arrival } from '../../net/arrivals.ts'
import type { ClusterApi } from '../routing/cluster-api.ts'
import type { BrokerClient, SendRoute } from './broker-client.ts'
import type { Composite, Value } from './codec.ts'
import type { AmqpError } from './errors.ts'
import type { Isolation } from './isolation.ts'
import type { Sections } from './messages.ts'
import type { AmqpCounters } from './metrics.ts'

/** An open connection. */
export interface Peer {
  readonly cluster: ClusterApi
  readonly clock: Clock
  readonly counters: AmqpCounters
  readonly maxMessageBytes: number
  readonly client: BrokerClient
  readonly transactions: PeerTransactions
  readonly isolation: Isolation
  readonly username: string
  readonly containerId: string
  /** The `JMS_ORIGIN` of the connection's messages, by which `noLocal` subscriptions recognize them. */
  readonly origin: string
  readonly maxFrameBytes: number
  /** Whether the client settles every message that its application saw, so that unsettled ones were only prefetched. */
  readonly reportsFailures: boolean
  readonly isCongested: boolean
  /** Of the frame that is being processed. */
  readonly arrival: Arrival | undefined
  /** See `ConnectionArrivals.currentTerm`. */
  readonly currentTerm: number
  linkCount: number
  write(channel: number, performative: Value, payload?: Buffer): void
  /** Accounts for memory that is held until the client acts. Negative to release it. */
  hold(bytes: number): void
  /** Registers work that ends by itself. Too much of it pauses reading, and a clean close waits for it. */
  track(work: Promise<unknown>, bytes?: number): void
  /** Limits the number of concurrent reads from brokers. */
  inTurn<T>(read: () => Promise<T>): Promise<T>
  /** The error to report. If it concerns the whole connection, closes that instead and returns undefined. */
  report(error: unknown): AmqpError | undefined
  abort(error: unknown): void
}

/** The open transactions of a connection, by their ids. */
export interface PeerTransactions {
  coordinator(channel: number): Sink
  send(id: Buffer, send: Send, bytes: number): void
  acknowledge(id: Buffer, enlistment: Enlistment): void
  spoil(id: Buffer, failure: AmqpError): void
}

export interface Send {
  readonly request: SendRequest
  readonly sendRoute: SendRoute
}

/** A message that a consumer holds. */
export interface Delivery {
  readonly broker: string
  /** Resolves when the outcome is stored. */
  settle(outcome: Outcome): Promise<void>
  /** Keeps the consumer open at its broker until `end` is called, even if its link detaches. */
  enlist(outcome: Outcome): Enlistment
}

export interface Enlistment {
  readonly broker: string
  readonly settlement: Parameters<BrokerClient['settle']>[1]
  end(isCommitted: boolean): Promise<void>
}

/** A link's end of its session. */
export interface Port {
  readonly peer: Peer
  readonly channel: number
  readonly canTransfer: boolean
  /** Without `delivery`, the message is sent settled. */
  transfer(payload: Buffer, delivery: Delivery | undefined): void
  flow(deliveryCount: number, credit: number, drain: boolean): void
  /** Settles a delivery that the client sent. */
  settle(deliveryId: number, state: Value): void
  /** Detaches the link because of an error. */
  fail(error: unknown): void
}

/** `closed` and `detached` are the two forms of a detach. `ended` is the clean end of the session or connection. */
export type Ending = 'closed' | 'detached' | 'ended' | 'lost'

export interface Link {
  /** For the console. */
  readonly description: string
  /** Called once the attach has been confirmed. */
  start(): void
  onFlow(flow: Composite): void
  /** No further frame is processed until a returned promise settles. */
  onTransfer(transfer: Composite, payload: Buffer): Promise<void> | void
  /** The session can transfer again. */
  resume?(): void
  /** Called every second. */
  tick?(): void
  close(ending: Ending): Promise<void>
}

export interface Incoming {
  readonly sections: Sections
  readonly bytes: number
  readonly transactionId: Buffer | undefined
  /** Settles the delivery with the outcome of `work`, which is `accepted` unless it returns another. */
  complete(work: Promise<Value | void> | undefined): void
}

/** What is done with the messages of a link. */
export interface Sink {
  readonly description: string
  /** Calls `complete`, or fails. No further frame is processed until a returned promise settles. */
  receive(message: Incoming): Promise<void> | void
  close?(ending: Ending): Promise<void>
}
