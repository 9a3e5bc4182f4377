/** Options of the AMQP 1.0 gateway. */
import { option } from '../../../lib/options.ts'
import { boolean, integer, port } from '../../../lib/value-types.ts'

const MiB = 1024 * 1024

export const amqpOptions = {
  enableAmqp: option(boolean, { default: false, doc: 'Serves AMQP 1.0 and JMS clients on amqpPort.' }),
  amqpPort: option(port, {
    default: 5_672,
    doc: 'Port for AMQP 1.0 clients.',
  }),
  amqpMaxConnections: option(integer(1), { default: 10_000, doc: 'Maximum number of AMQP connections to this node.' }),
  amqpMaxBufferBytes: option(integer(MiB), {
    default: 64 * MiB,
    doc: 'Memory for messages that are not stored yet, open transactions and unsent deliveries. Above it, the heaviest connections are closed.',
  }),
  amqpIdleTimeoutMs: option(integer(1_000, 3_600_000), {
    default: 60_000,
    doc: 'An AMQP connection that sends nothing for this long is closed.',
  }),
  amqpLeaseMs: option(integer(1_000, 600_000), {
    default: 8_000,
    doc: 'How long the AMQP clients of a failed node keep their client ids and unacknowledged messages.',
  }),
} as const
