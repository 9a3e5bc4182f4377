/** Per-call options. */
import * as z from 'zod/mini'
import { withoutListenerLimit } from './signals.ts'
import { abortSignal, parseOptions, type Fields } from './validation.ts'

/** Options of a producer's `send`, `sendBatch` and `close`. */
export interface SendOptions {
  /** Aborting stops the wait. A message that was already written may still be stored. */
  readonly signal?: AbortSignal | undefined
}

/** Options of a consumer's `run`. */
export interface RunOptions {
  /** Aborting closes the consumer. */
  readonly signal?: AbortSignal | undefined
}

const schema = z.strictObject({ signal: z.optional(abortSignal) } satisfies Fields<SendOptions & RunOptions>)

/**
 * Validates the options of method `owner` and returns their signal, with its listener limit removed.
 * @throws `CLIENT_OPTION`
 */
export function signalOf(owner: string, options: SendOptions | RunOptions | undefined): AbortSignal | undefined {
  const signal = options === undefined ? undefined : parseOptions(schema, options, owner).signal
  return signal && withoutListenerLimit(signal)
}
