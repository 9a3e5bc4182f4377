/** What the handlers of all methods share. */
import type { RequestContext } from '../../broker/foundation/api/context.ts'
import type { grpcOptions } from '../../broker/foundation/config/options-grpc.ts'
import type { Clock } from '../../lib/clock.ts'
import type { OptionValues } from '../../lib/options.ts'
import type { Exchange } from '../routing/client-tap.ts'
import type { ClusterApi } from '../routing/cluster-api.ts'
import type { RegistryBudgets } from '../../broker/foundation/limits/registries.ts'
import type { MethodName, Requests } from './protocol.ts'
import type { Call } from './call.ts'

export type GrpcOptions = OptionValues<typeof grpcOptions> & { readonly maxMessageSize: number }

export interface HandlerDeps {
  readonly cluster: ClusterApi
  readonly budgets: Pick<RegistryBudgets, 'grpcClients' | 'grpcRenewals'>
  readonly clock: Clock
  readonly options: GrpcOptions
}

export interface TappedContext extends RequestContext {
  /** Present if the operations of this context pass through a `ClientTap`. */
  readonly exchange?: Exchange | undefined
}

/** An authenticated request. Its session is the connection. */
export interface CallContext extends TappedContext {
  readonly call: Call
  readonly clientId: string
  readonly deadlineMs: number
}

/** A response message, or the messages of a response stream. */
export type Response = object | readonly object[]

export type MethodHandlers = {
  readonly [Name in MethodName]: (request: Requests[Name], context: CallContext) => Promise<Response>
}
