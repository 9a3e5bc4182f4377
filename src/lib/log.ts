/**
 * Structured logger, compatible with pino and `console`: methods take a context object and a message. Log lifecycle
 * events, role changes, administrative changes and failures, never individual messages.
 */
export interface Log {
  debug(fields: object, message: string): void
  info(fields: object, message: string): void
  warn(fields: object, message: string): void
  error(fields: object, message: string): void
}

export const logLevels = ['debug', 'info', 'warn', 'error'] as const satisfies readonly (keyof Log)[]

export const silentLog: Log = { debug() {}, info() {}, warn() {}, error() {} }

/** A child logger that adds `bindings` to every entry. */
export function childLog(bindings: object, log: Log): Log {
  return {
    debug: (fields, message) => log.debug({ ...bindings, ...fields }, message),
    info: (fields, message) => log.info({ ...bindings, ...fields }, message),
    warn: (fields, message) => log.warn({ ...bindings, ...fields }, message),
    error: (fields, message) => log.error({ ...bindings, ...fields }, message),
  }
}
