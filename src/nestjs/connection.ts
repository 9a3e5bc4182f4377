/** Logging, status and connection set-up shared by the server and the client. */
import { Logger } from '@nestjs/common'
import { shouldReroute } from '../client/core/errors.ts'
import { Producer, type ClientHealth, type ProducerOptions } from '../client/index.ts'
import { errorCode } from '../lib/errors.ts'
import type { Log } from '../lib/log.ts'

/** `connected` lasts from a successful start until `close()`: clients reconnect and fail over on their own. */
export type RaftmqStatus = 'connected' | 'disconnected'

/** The events of `on()`: one for each status, and `health` for each change of the `health` property. */
export type RaftmqEvents = Record<RaftmqStatus, () => void> & { health: (health: ClientHealth) => void }

/** The health of a transport that has no client at present. */
export const NOT_CONNECTED: ClientHealth = { status: 'closed', problems: [] }

const line = (fields: object, message: string): string => `${message} ${JSON.stringify(fields)}`

/** Adapts Nest's logger. */
export function nestLog(context: string): Log {
  const logger = new Logger(context)
  return {
    debug() {},
    info: (fields, message) => logger.debug(line(fields, message)),
    warn: (fields, message) => logger.warn(line(fields, message)),
    error: (fields, message) => logger.error(line(fields, message)),
  }
}

/**
 * Starts a producer and checks its name servers and credentials, because Nest expects connecting to fail otherwise.
 * Brokers that are down do not fail it: sends wait for them.
 * @throws `CLIENT_OPTION`, `CLIENT_NO_NAMESRV`, `CLIENT_REJECTED`
 */
export async function connectProducer(options: ProducerOptions): Promise<Producer> {
  const producer = new Producer(options)
  try {
    await producer.start()
    await producer.checkHealth().catch((error: unknown) => {
      const code = errorCode(error)
      if (code === 'CLIENT_NO_NAMESRV' || (code === 'CLIENT_REJECTED' && !shouldReroute(error))) throw error
    })
    return producer
  } catch (error) {
    await producer.close()
    throw error
  }
}
