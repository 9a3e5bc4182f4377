/** Options of the AMQP 1.0 gateway. */
import { boolean, integer } from '../../lib/options.ts'
import { port } from './options-values.ts'

const MiB = 1024 * 1024

export const amqpOptions = {
  enableAmqp: boolean({ default: false, doc: 'Serves AMQP 1.0 and JMS clients on amqpPort.' }),
  amqpPort: port({ default: 5_672, doc: 'Port for AMQP 1.0 clients. It has the TLS settings of listenPort.' }),
  amqpMaxConnections: integer({ default: 10_000, min: 1, doc: 'Maximum number of AMQP connections to this node.' }),
  amqpMaxBufferBytes: integer({
    default: 64 * MiB,
    min: MiB,
    doc: 'Memory for messages that are not stored yet, open transactions and unsent deliveries. Above it, the AMQP connections that hold the most are closed.',
  }),
  amqpIdleTimeoutMs: integer({
    default: 60_000,
    min: 1_000,
    max: 3_600_000,
    doc: 'An AMQP connection that sends nothing for this long is closed. Clients are told to send heartbeats.',
  }),
  amqpLeaseMs: integer({
    default: 8_000,
    min: 1_000,
    max: 600_000,
    doc: 'How long the AMQP clients of a failed node keep their client ids and unacknowledged messages.',
  }),
} as const
