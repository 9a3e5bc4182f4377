/**
 * Lets a preloaded module replace the disk and network of a broker process, and tap its clients
 * (`src/local-cluster/faults/fault-agent.ts`).
 */
import type { BrokerParts } from '../server/running-broker.ts'

type Overrides = Pick<BrokerParts, 'fileSystem' | 'bootId' | 'wrapSockets' | 'threadAgent' | 'clientTap'>

let create = (): Overrides => ({})

/**
 * `factory` is called only after the node has started to listen for IPC messages. A listener that a preloaded module
 * added earlier would receive the parent's first messages, and the node would miss them.
 */
export function setMachineOverrides(factory: () => Overrides): void {
  create = factory
}

/**
 * A preloaded module (`testkit/next-level-preload.ts`) adds features through this global. It cannot import this module
 * to do so, because the build bundles it.
 */
const MORE_FEATURES = Symbol.for('raftmq.moreFeatures')

export const machineOverrides = (): Overrides & Pick<BrokerParts, 'moreFeatures'> => ({
  moreFeatures: Reflect.get(globalThis, MORE_FEATURES),
  ...create(),
})
