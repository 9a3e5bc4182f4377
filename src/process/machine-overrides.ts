/** Lets a preloaded module replace the disk and network of a broker process (`src/local-cluster/faults/fault-agent.ts`). */
import type { BrokerParts } from '../server/running-broker.ts'

type Overrides = Pick<BrokerParts, 'fileSystem' | 'bootId' | 'wrapSockets'>

let create = (): Overrides => ({})

/** `factory` runs when the node starts to listen to its parent, so that it too can listen without consuming messages. */
export function setMachineOverrides(factory: () => Overrides): void {
  create = factory
}

export const machineOverrides = (): Overrides => create()
