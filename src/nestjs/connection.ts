/** Logging, status and connection set-up shared by the server and the client. */
import { Logger } from '@nestjs/common'
import { Producer, type ProducerOptions } from '../client/index.ts'
import { errorCode } from '../lib/errors.ts'
import type { Log } from '../lib/log.ts'
import { SystemTopic } from '../message/topic-name.ts'

/** `connected` lasts from a successful start until `close()`: clients reconnect and fail over on their own. */
export type RaftmqStatus = 'connected' | 'disconnected'

/** The events of `on()`, one for each status. */
export type RaftmqEvents = Record<RaftmqStatus, () => void>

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
 * Starts a producer and checks that a name server responds, because Nest expects connecting to fail otherwise.
 * @throws `CLIENT_OPTION`, `CLIENT_NO_NAMESRV`
 */
export async function connectProducer(options: ProducerOptions): Promise<Producer> {
  const producer = new Producer(options)
  try {
    await producer.start()
    await producer.queues(SystemTopic.autoCreate).catch((error: unknown) => {
      if (errorCode(error) === 'CLIENT_NO_NAMESRV') throw error
    })
    return producer
  } catch (error) {
    await producer.close()
    throw error
  }
}
