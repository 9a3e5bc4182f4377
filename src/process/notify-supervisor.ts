import type { FromChild } from './child-channel.ts'

/** Sends a message to the supervisor, if there is one. */
export function notifySupervisor(message: FromChild): void {
  if (process.connected) process.send?.(message, undefined, undefined, () => {})
}
