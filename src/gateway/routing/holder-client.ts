/** The `BrokerApi` of whichever group holds a placement. A call waits through a move as it does through an election. */
import { type BrokerApi, callAsync } from '../../broker/foundation/api/broker-api.ts'
import { ForwardedSession, type RequestContext } from '../../broker/foundation/api/context.ts'
import { brokerError } from '../../broker/foundation/common/errors.ts'
import type { Retrier } from '../../broker/foundation/forwarding/retrier.ts'
import { stateMoveOperations } from '../../broker/extensions/state-moves/operations.ts'
import type { Holder, PlacementName } from '../../domain/contracts/placements.ts'
import { errorCode } from '../../lib/errors.ts'
import type { Clock } from '../../lib/clock.ts'

export interface HolderClientDeps {
  readonly name: PlacementName
  readonly broker: (brokerName: string) => BrokerApi
  /** The group that is asked where the placement is (`ClusterClient`), or the reason why there is none. */
  readonly home: () => string | Error
  readonly retrier: Retrier
  readonly clock: Pick<Clock, 'monotonicMs'>
}

/**
 * After a call is refused because of a move, other calls of the same operation are held back for this long without
 * being sent, so that thousands of them do not slow the move down.
 */
const QUIET_MS = 40
/** The most that a move adds to the patience of a call. */
const PAUSE_MS_MAX = 120_000

/** Whether a request was refused because the state that it needs is moving, or has moved. */
export const isMoving = (error: unknown): boolean =>
  ['BROKER_NOT_HOLDER', 'BROKER_QUEUE_MOVED'].includes(errorCode(error) ?? '')

/** For the internal operations that a gateway calls for itself. */
export const gatewayContext = (): RequestContext => ({
  principal: { username: '' },
  session: new ForwardedSession('', 0),
})

type Patience = NonNullable<RequestContext['patience']>

/**
 * A patience that is extended for as long as the holder responds that the state is moving, by up to `PAUSE_MS_MAX`.
 * Giving up would only make all clients reconnect.
 */
class MovePatience implements Patience {
  readonly #base: Patience
  readonly #startMs: number
  readonly #refusedMs: () => number | undefined

  constructor(base: Patience, startMs: number, refusedMs: () => number | undefined) {
    this.#base = base
    this.#startMs = startMs
    this.#refusedMs = refusedMs
  }

  get ms(): number {
    return this.#base.ms + Math.min(PAUSE_MS_MAX, Math.max(0, (this.#refusedMs() ?? 0) - this.#startMs))
  }

  isWanted(): boolean {
    return this.#base.isWanted()
  }
}

export class HolderClient implements BrokerApi {
  readonly call: BrokerApi['call']
  readonly #deps: HolderClientDeps
  readonly #context = gatewayContext()
  /** The groups that are being asked for the holder. */
  readonly #asked = new Set<string>()
  /** By operation, its last refusal because of a move. */
  readonly #refusals = new Map<string, { readonly error: Error; readonly atMs: number }>()
  #holder: Holder | undefined

  constructor(deps: HolderClientDeps) {
    this.#deps = deps
    const retrying = deps.retrier.around({
      call: (operation, context, request, done) => {
        const { brokerName } = this
        if (brokerName === undefined) {
          const unknown = `the holder of the ${deps.name.toUpperCase()} state is not known yet`
          return done(this.#askHome() ?? brokerError('BROKER_NOT_LEADER', unknown))
        }
        const refusal = this.#refusals.get(operation.name)
        if (refusal !== undefined && deps.clock.monotonicMs() - refusal.atMs < QUIET_MS) return done(refusal.error)
        deps.broker(brokerName).call(operation, context, request, (...outcome) => {
          const [error] = outcome
          if (error === undefined) return done(...outcome)
          // A group that no longer exists cannot name its successor, but the home group can.
          if (isMoving(error) || errorCode(error) === 'BROKER_NOT_LEADER') this.#askHome()
          if (!isMoving(error)) return done(error)
          this.#ask(brokerName)
          const held = brokerError('BROKER_NOT_LEADER', error.message)
          this.#refusals.set(operation.name, { error: held, atMs: deps.clock.monotonicMs() })
          done(held)
        })
      },
    })
    this.call = (operation, context, request, done) => {
      const { patience } = context
      const patient = patience && {
        ...context,
        patience: new MovePatience(patience, deps.clock.monotonicMs(), () => this.#refusals.get(operation.name)?.atMs),
      }
      retrying.call(operation, patient ?? context, request, done)
    }
  }

  /** The holder as of the last call. Undefined before the first. */
  get brokerName(): string | undefined {
    return this.#holder?.brokerName
  }

  /** Returns the reason if there is no group to ask. */
  #askHome(): Error | undefined {
    const home = this.#deps.home()
    if (typeof home !== 'string') return home
    this.#ask(home, true)
    return undefined
  }

  /** A failure is ignored, because the next refused call asks again. */
  #ask(brokerName: string, isHome = false): void {
    const { name, broker, retrier } = this.#deps
    if (this.#asked.has(brokerName)) return
    this.#asked.add(brokerName)
    const learn = (holder: Holder): void => {
      const known = this.#holder
      // If the known holder itself reports an earlier epoch, it was restored from a backup, so its answer is accepted.
      // If it merely lags behind, the group that it names will correct the answer.
      const isDenied = brokerName === known?.brokerName && holder.epoch < known.epoch
      const isLater = holder.origin === known?.origin ? holder.epoch > known.epoch || isDenied : isHome
      if (!isLater || holder.brokerName === '') return
      this.#holder = holder
      if (holder.brokerName !== known?.brokerName) retrier.retry()
    }
    callAsync(broker(brokerName), stateMoveOperations.findHolder, this.#context, { name })
      .then(learn, () => undefined)
      .finally(() => this.#asked.delete(brokerName))
  }
}
