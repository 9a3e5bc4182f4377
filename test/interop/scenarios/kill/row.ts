/** A row is one feature of the leader-kill scenario, with a phase before the kill and a phase after it. */
import type { Driver, Received, Sent } from '../../support/driver.ts'
import { type Context, PATIENCE_MS, pause, until } from '../../support/scenario.ts'

export const release = 'client-5.5'

/** Two JVMs with the stock client. The first has a producer with id `p`. */
export interface KillFixture {
  readonly context: Context
  readonly one: Driver
  readonly two: Driver
}

export interface Row {
  readonly name: string
  /** Runs the phase before the kill and resolves with the phase after it. */
  begin(fixture: KillFixture): Promise<() => Promise<void>>
}

export const bodiesOf = (received: readonly Received[]): string[] => received.map(({ body }) => body ?? '').sort()
export const numbered = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, at) => `${prefix}-${at}`).sort()

/** Retries until the call succeeds: a stock client fails within milliseconds while there is no leader. */
export async function retry<T>(call: () => Promise<T>, withinMs = PATIENCE_MS): Promise<T> {
  const endMs = performance.now() + withinMs
  for (;;) {
    try {
      return await call()
    } catch (error) {
      if (performance.now() > endMs) throw error
      await pause(300)
    }
  }
}

/** Sends the bodies sequentially, retrying each until it is acknowledged. */
export async function sendEach(
  driver: Driver,
  bodies: readonly string[],
  options: Readonly<Record<string, string | number>>,
): Promise<Sent[]> {
  const sent: Sent[] = []
  for (const body of bodies) sent.push(...(await retry(() => driver.send('p', { ...options, body }))))
  return sent
}

/** Waits until the consumer has received all `bodies`. Returns all deliveries, duplicates included. */
export async function untilReceived(driver: Driver, id: string, bodies: readonly string[]): Promise<Received[]> {
  const missing = (): string[] => {
    const delivered = new Set(bodiesOf(driver.received(id)))
    return bodies.filter((body) => !delivered.has(body))
  }
  await until(`messages of ${id}`, () => missing().length === 0, missing)
  return driver.received(id)
}

/** Bodies that the broker stored at more than one queue position. */
export function storedTwice(received: readonly Received[]): string[] {
  const positions = new Map<string, Set<string>>()
  for (const { body, queueId, queueOffset, reconsumeTimes } of received) {
    const key = `${body} (${reconsumeTimes})`
    positions.set(key, (positions.get(key) ?? new Set()).add(`${queueId}@${queueOffset}`))
  }
  return [...positions].filter(([, seen]) => seen.size > 1).map(([key]) => key)
}
