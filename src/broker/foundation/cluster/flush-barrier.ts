/**
 * With async flush below the level of `durableCommits`, a power loss on a majority undoes committed entries. If another
 * group has acted on such an entry, for example by deleting its own copy of a message, more than the flush window would
 * be lost. These entries are therefore flushed before the other group learns of them (`OperationPolicy.flushes`).
 */
import { allows } from '../../../domain/feature-levels.ts'
import { errorCode, errorMessage } from '../../../lib/errors.ts'
import { promised } from '../api/broker-api.ts'
import { type Handler, invoke, type OperationPolicy } from '../api/operation.ts'
import type { OtherGroups } from '../api/other-groups.ts'
import { brokerError } from '../common/errors.ts'
import type { Proposals } from '../common/ports.ts'
import type { FeatureLevel } from '../metadata/feature-level.ts'
import type { GroupMode } from '../metadata/group-mode.ts'
import { clusterCommands } from './cluster-state.ts'

export interface FlushBarrierDeps {
  readonly mode: GroupMode
  readonly featureLevel: FeatureLevel
  readonly replica: { flushCommitted(): boolean }
  readonly proposals: Proposals
}

export class FlushBarrier {
  readonly #deps: FlushBarrierDeps

  constructor(deps: FlushBarrierDeps) {
    this.#deps = deps
  }

  /**
   * On the leader: runs `step` once every entry that is applied now is durable on a quorum. Rejects like
   * `Proposals.commandWithRecords`.
   */
  before<Result>(step: () => Promise<Result>): Promise<Result> {
    return this.#flush()?.then(step) ?? step()
  }

  /** Like `before`, if the operation that `call` sends needs it. */
  beforeCall<Result>({ flushes }: OperationPolicy, call: () => Promise<Result>): Promise<Result> {
    return flushes === 'caller' || flushes === 'both' ? this.before(call) : call()
  }

  guardCalls(groups: OtherGroups): OtherGroups {
    return {
      call: (name, operation, ...rest) => this.beforeCall(operation, () => groups.call(name, operation, ...rest)),
      onBehalf: (name) => groups.onBehalf(name),
      isForeign: (name) => groups.isForeign(name),
      refusalOf: (name) => groups.refusalOf(name),
    }
  }

  guardHandler({ flushes }: OperationPolicy, handler: Handler<unknown, unknown>): Handler<unknown, unknown> {
    if (flushes !== 'handler' && flushes !== 'both') return handler
    return async (request, context) => {
      const result = await promised((done) => invoke(handler, request, context, done))
      await this.#flush()?.catch((error: unknown) => {
        if (errorCode(error) === 'RMQ_ASSERTION') throw error
        throw brokerError('BROKER_OUTCOME_UNKNOWN', `the result could not be flushed: ${errorMessage(error)}`)
      })
      return result
    }
  }

  #flush(): Promise<unknown> | undefined {
    const { mode, featureLevel, replica, proposals } = this.#deps
    if (mode.current?.flush !== 'async' || allows(featureLevel.current, 'durableCommits')) return undefined
    if (replica.flushCommitted()) return undefined
    return proposals.commandWithRecords(clusterCommands.barrier(), [])
  }
}
