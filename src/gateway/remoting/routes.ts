/** All request codes that a broker serves. */
import type { OperationPolicy } from '../../broker/foundation/api/operation.ts'
import type { Route } from '../../remoting/route.ts'
import { adminBindings } from './bindings/admin.ts'
import type { Binding, RouteDeps } from './bindings/binding.ts'
import { consumeBindings } from './bindings/consume.ts'
import { liteAdminBindings, liteConsumeBindings } from './bindings/lite.ts'
import { nodeBindings } from './bindings/node.ts'
import { popBindings } from './bindings/pop.ts'
import { privateCodeBindings } from './bindings/private-codes.ts'
import { produceBindings } from './bindings/produce.ts'

export const bindings: readonly Binding[] = [
  ...produceBindings,
  ...consumeBindings,
  ...popBindings,
  ...liteConsumeBindings,
  ...liteAdminBindings,
  ...privateCodeBindings,
  ...adminBindings,
  ...nodeBindings,
]

const byCode: ReadonlyMap<number, Binding> = new Map(bindings.map((binding) => [binding.code, binding]))

export function bindingOf(code: number): Binding | undefined {
  return byCode.get(code)
}

/** Undefined for a code that the broker does not serve. */
export function policyOf(code: number): OperationPolicy | undefined {
  return byCode.get(code)?.operation
}

export function brokerRoutes(deps: RouteDeps): Route<unknown>[] {
  return bindings.map((binding) => binding.route(deps))
}
