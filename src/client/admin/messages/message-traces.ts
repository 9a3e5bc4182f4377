/** Reads RocketMQ message traces written by producers and consumers (TraceDataEncoder). */
import { SystemTopic } from '../../../message/topic-name.ts'
import type { AdminConnection } from '../base/connection.ts'
import { Messages } from './messages.ts'

/** One step in a message's lifecycle. */
export interface TraceEvent {
  /** The kind of event. */
  readonly type: 'sent' | 'consume started' | 'consume finished' | 'committed' | 'rolled back' | 'recalled'
  /** When it happened, in Unix milliseconds by the reporting client's clock. */
  readonly atMs: number
  /** The producer or consumer group. */
  readonly group: string
  /** Whether the operation succeeded. Set for sends, finished handlers and recalls. */
  readonly isSuccess: boolean | undefined
  /** Duration in milliseconds. Set for sends and finished handlers. */
  readonly costMs: number | undefined
  /** Number of earlier deliveries. Set for `consume started`. */
  readonly redeliveries: number | undefined
  /** Correlates `consume started` with `consume finished`. */
  readonly requestId: string | undefined
  /** Address of the broker node. Set for sends and transaction outcomes. */
  readonly storeHost: string | undefined
}

type Reader = (fields: readonly string[]) => { readonly id: string; readonly event: TraceEvent }

const emptyFields = {
  isSuccess: undefined,
  costMs: undefined,
  redeliveries: undefined,
  requestId: undefined,
  storeHost: undefined,
}

const readers: Readonly<Record<string, Reader>> = {
  Pub: (fields) => ({
    id: fields[5] ?? '',
    event: {
      ...emptyFields,
      type: 'sent',
      atMs: Number(fields[1]),
      group: fields[3] ?? '',
      storeHost: fields[8] ?? '',
      costMs: Number(fields[10]),
      // Older clients omit the offset message ID.
      isSuccess: (fields[13] ?? fields[12]) === 'true',
    },
  }),
  SubBefore: (fields) => ({
    id: fields[5] ?? '',
    event: {
      ...emptyFields,
      type: 'consume started',
      atMs: Number(fields[1]),
      group: fields[3] ?? '',
      requestId: fields[4] ?? '',
      redeliveries: Number(fields[6]),
    },
  }),
  SubAfter: (fields) => ({
    id: fields[2] ?? '',
    event: {
      ...emptyFields,
      type: 'consume finished',
      atMs: Number(fields[7]),
      group: fields[8] ?? '',
      requestId: fields[1] ?? '',
      costMs: Number(fields[3]),
      isSuccess: fields[4] === 'true',
    },
  }),
  EndTransaction: (fields) => ({
    id: fields[5] ?? '',
    event: {
      ...emptyFields,
      type: fields[11] === 'COMMIT_MESSAGE' ? 'committed' : 'rolled back',
      atMs: Number(fields[1]),
      group: fields[3] ?? '',
      storeHost: fields[8] ?? '',
    },
  }),
  Recall: (fields) => ({
    id: fields[5] ?? '',
    event: {
      ...emptyFields,
      type: 'recalled',
      atMs: Number(fields[1]),
      group: fields[3] ?? '',
      isSuccess: fields[6] === 'true',
    },
  }),
}

/** Returns the trace events of a message in chronological order. Unknown record types are skipped. */
export async function traceOf(connection: AdminConnection, messageId: string): Promise<TraceEvent[]> {
  // The trace topic is created by the first traced message.
  if ((await connection.route(SystemTopic.trace)) === undefined) return []
  const messages = await new Messages(connection).byKey({ topic: SystemTopic.trace, key: messageId })
  return messages
    .flatMap(({ body }) => readTrace(body.toString()))
    .filter(({ id }) => id === messageId)
    .map(({ event }) => event)
    .sort((a, b) => a.atMs - b.atMs)
}

/** Parses the records in the body of one trace message. */
export function readTrace(body: string): { readonly id: string; readonly event: TraceEvent }[] {
  return body.split('\u0002').flatMap((row) => {
    const fields = row.split('\u0001')
    const read = readers[fields[0] ?? '']
    return read === undefined ? [] : [read(fields)]
  })
}
