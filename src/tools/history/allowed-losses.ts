/**
 * What the losses that a group has declared excuse in a history. Each excuses only the messages of its own interval,
 * and only as many as its bound allows.
 */

/** On the history's clock. Both ends belong to it. */
export interface Period {
  readonly fromMs: number
  readonly untilMs: number
}

/** A loss that the durability mode allows and the group has declared. It never covers a durable send. */
export interface AllowedLoss extends Period {
  readonly maxMessages: number
  /** Committed entries may be lost too. */
  readonly includesCommitted: boolean
}

/** The fields of `LossStatus` that say what a loss covers. */
export interface DeclaredLoss {
  readonly maxBytes: number
  readonly isUnclean: boolean
  readonly acknowledgedFromMs: number | null
  readonly acknowledgedUntilMs: number | null
}

export interface LossTranslation {
  /** The size of each message of the history. */
  readonly bodyBytes: number
  /** The wall-clock time at which the history's clock read 0. */
  readonly originMs: number
  /** How far the wall clock of a broker may differ from that of the history. */
  readonly skewMs: number
  /** When the faults before this election can have lost messages, as the caller has observed them. */
  readonly within: Period
  /** Whether those faults let an unclean election lose committed entries, as damage does and a power loss does not. */
  readonly mayLackCommitted: boolean
}

/** The part of a declaration that lies `within` the faults. One without an interval excuses nothing. */
export function allowedLossOf(loss: DeclaredLoss, translation: LossTranslation): AllowedLoss[] {
  const { bodyBytes, originMs, skewMs, within, mayLackCommitted } = translation
  const fromMs = Math.max(within.fromMs, (loss.acknowledgedFromMs ?? Infinity) - originMs - skewMs)
  const untilMs = Math.min(within.untilMs, (loss.acknowledgedUntilMs ?? -Infinity) - originMs + skewMs)
  const maxMessages = Math.floor(loss.maxBytes / bodyBytes)
  return fromMs > untilMs
    ? []
    : [{ fromMs, untilMs, maxMessages, includesCommitted: loss.isUnclean && mayLackCommitted }]
}

export const overlap = (a: Period, b: Period): boolean => a.fromMs <= b.untilMs && b.fromMs <= a.untilMs

/**
 * Whether a request that was in progress during `period` may have been acknowledged and then lost. A client knows only
 * that the broker acknowledged it between its start and the response.
 */
export const mayBeLost = (losses: readonly AllowedLoss[], period: Period): boolean =>
  losses.some((loss) => overlap(loss, period))

/** Whether an entry that was written during `period` may have been lost even after its commit. */
export const mayBeUndone = (losses: readonly AllowedLoss[], period: Period): boolean =>
  losses.some((loss) => loss.includesCommitted && overlap(loss, period))

/**
 * Describes each loss that exceeds its bound, given the sends of the lost messages. Where intervals overlap, a message
 * counts against the one that ends first and still has room, which leaves the most room for later messages.
 */
export function exceededBounds(losses: readonly AllowedLoss[], sends: readonly Period[]): string[] {
  const accounts = losses.map((loss) => ({ loss, messages: 0 })).sort((a, b) => compareEnds(a.loss, b.loss))
  for (const send of sends.toSorted(compareEnds)) {
    const candidates = accounts.filter(({ loss }) => overlap(loss, send))
    const account = candidates.find(({ loss, messages }) => messages < loss.maxMessages) ?? candidates[0]
    if (account !== undefined) account.messages += 1
  }
  return accounts
    .filter(({ loss, messages }) => messages > loss.maxMessages)
    .map(
      ({ loss, messages }) =>
        `${messages} messages were lost ${periodText(loss)}, but at most ${loss.maxMessages} were declared`,
    )
}

export const periodText = ({ fromMs, untilMs }: Period): string =>
  `between ${Math.floor(fromMs)} and ${Math.ceil(untilMs)} ms`

const compareEnds = (a: Period, b: Period): number => a.untilMs - b.untilMs
