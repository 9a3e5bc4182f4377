/** Lets a preloaded module replace the disk and network of a broker process (`src/local-cluster/faults/fault-agent.ts`). */
import type { BrokerParts } from '../server/running-broker.ts'

type Overrides = Pick<BrokerParts, 'fileSystem' | 'bootId' | 'wrapSockets'>

let create = (): Overrides => ({})

/** `factory` runs when the node starts to listen to its parent, so that it too can listen without consuming messages. */
export function setMachineOverrides(factory: () => Overrides): void {
  create = factory
}

/** A preloaded module adds features through this global, which works although this module is bundled (`testkit/next-level.ts`). */
const MORE_FEATURES = Symbol.for('raftmq.moreFeatures')

export const machineOverrides = (): Overrides & Pick<BrokerParts, 'moreFeatures'> => ({
  moreFeatures: Reflect.get(globalThis, MORE_FEATURES),
  ...create(),
})
