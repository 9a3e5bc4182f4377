/** The events of a history. Their order is the order in which they happened, and `atMs` is a monotonic time. */

export interface MessageId {
  readonly producer: number
  readonly sequence: number
}

export interface Position {
  /** Any unique name, usually `topic@broker@queueId`. */
  readonly queue: string
  readonly queueOffset: number
}

/** Stands for every message of another application, so that its position does not look like a gap. */
export const FOREIGN: MessageId = { producer: -1, sequence: 0 }

/** What a consumer group promises about first deliveries: nothing, order by producer and queue, or queue order. */
export type DeliveryOrder = 'none' | 'key' | 'queue'

type Event<Type extends string, Fields = unknown> = { readonly type: Type; readonly atMs: number } & Readonly<Fields>

export type HistoryEvent =
  | Event<'sent', MessageId>
  | Event<
      'acknowledged',
      MessageId &
        Position & {
          /** The message was or will be sent more than once, so it may be stored twice. */
          mayBeDuplicate: boolean
          /** The send is known to have used sync flush and sync replication, so no declared loss covers it. */
          isDurable?: boolean
        }
    >
  | Event<'failed', MessageId & { code: string }>
  /** The outcome is unknown: the send failed, but may have been stored. */
  | Event<'indeterminate', MessageId & { code: string }>
  /** From now on, the group must receive every message (`first`), or every message that is sent later (`last`). */
  | Event<'subscribed', { group: string; from: 'first' | 'last'; order: DeliveryOrder }>
  /** A live consumer received a message. Some protocols do not reveal its position. */
  | Event<'delivered', MessageId & Partial<Position> & { group: string }>
  /** A live consumer received a message of another run. The event shows later whether the position was reused. */
  | Event<'passed', Position & { group: string }>
  /** The broker reported a group's offset. */
  | Event<
      'committed',
      Position & {
        group: string
        /** The offset may not be replicated yet, so later ones may be lower. */
        isProvisional?: boolean
        /** The commit was acknowledged just now. With async flush, a power loss on a majority may still undo it. */
        mayBeUnflushed?: boolean
        /** When the consumer reached it. After a recovery, the broker ignores the commit of an older position. */
        reachedMs?: number
      }
    >
  /** A fault begins, which ends the deadline that the last `healed` event set for consumers to resume. */
  | Event<'fault'>
  /** All faults have ended. Each group must resume every queue in which it has a backlog. */
  | Event<'healed', { resumeWithinMs: number }>
  /** Retention has deleted the messages before this position. */
  | Event<'expired', Position>
  /** Readers need not find what is first acknowledged or delivered after this event. */
  | Event<'audit'>
  /** A reader found a message in the store. A partial reader is compared with the others, but may miss messages. */
  | Event<'received', MessageId & Position & { reader: string; isPartial?: boolean }>
  /** An annotation, such as the description of a fault. */
  | Event<'note', { text: string }>

export type EventOf<Type extends HistoryEvent['type']> = Extract<HistoryEvent, { type: Type }>
