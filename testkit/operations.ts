/** The operations of all features by name, for tests that call or enumerate them. */
import { type BrokerApi, callAsync as callOperation } from '../src/broker/foundation/api/broker-api.ts'
import type { RequestContext } from '../src/broker/foundation/api/context.ts'
import { type AnyFeature, wired } from '../src/broker/foundation/api/feature.ts'
import type * as api from '../src/broker/foundation/api/operation.ts'
import { features, type Operations } from '../src/broker/features.ts'
import { operationsOf } from '../src/broker/foundation/node/running-features.ts'

export type OperationName = keyof Operations
export type RequestOf<Name extends OperationName> = api.RequestOf<Operations[Name]>
export type ResultOf<Name extends OperationName> = api.ResultOf<Operations[Name]>

export const operationsByName = operationsOf(features)

export const operations: { readonly [Name in OperationName]: api.Operation<RequestOf<Name>, ResultOf<Name>> } = wired(
  Object.fromEntries(features.flatMap((feature) => Object.entries(feature.operations ?? {}))),
)

export const isOperationName = (name: unknown): name is OperationName =>
  typeof name === 'string' && operationsByName.has(name)

export function callAsync<Name extends OperationName>(
  broker: BrokerApi,
  name: Name,
  context: RequestContext,
  request: RequestOf<Name>,
): Promise<ResultOf<Name>> {
  return callOperation(broker, operations[name], context, request)
}

/** The budgets of all replicated tables. */
export const tableBudgets = new Map(features.flatMap((feature: AnyFeature) => Object.entries(feature.budgets ?? {})))
