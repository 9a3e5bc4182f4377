import type { FromChild } from './child-channel.ts'

/** To the process that keeps this one running, if there is one: what a node cannot start for is said there, too. */
export function tellSupervisor(message: FromChild): void {
  if (process.connected) process.send?.(message, undefined, undefined, () => {})
}
