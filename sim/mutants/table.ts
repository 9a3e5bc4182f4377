import type { Scope } from '../scopes.ts'
import { checkerMutants } from './checker-mutants.ts'
import { clientMutants } from './client-mutants.ts'
import { clusterMutants } from './cluster-mutants.ts'
import { coreMutants } from './core-mutants.ts'
import { deletionMutants } from './deletion-mutants.ts'
import { forwardingMutants } from './forwarding-mutants.ts'
import { gatewayMutants } from './gateway-mutants.ts'
import { limitsMutants } from './limits-mutants.ts'
import type { Mutant } from './mutant.ts'
import { journalMutants } from './journal-mutants.ts'
import { nodeMutants } from './node-mutants.ts'
import { positionMutants } from './position-mutants.ts'
import { recoveryMutants } from './recovery-mutants.ts'
import { starvationMutants } from './starvation-mutants.ts'
import { livenessMutants } from './liveness-mutants.ts'
import { ticketMutants } from './ticket-mutants.ts'
import { tierMutants } from './tier-mutants.ts'
import { spaceMutants } from './space-mutants.ts'

export const mutants: readonly Mutant[] = [
  ...coreMutants,
  ...nodeMutants,
  ...journalMutants,
  ...clusterMutants,
  ...tierMutants,
  ...limitsMutants,
  ...ticketMutants,
  ...deletionMutants,
  ...starvationMutants,
  ...livenessMutants,
  ...spaceMutants,
  ...recoveryMutants,
  ...gatewayMutants,
  ...clientMutants,
  ...forwardingMutants,
  ...positionMutants,
  ...checkerMutants,
]

/** The number of seeds within which a mutant must be detected. */
export const seedsMax: Readonly<Record<Scope, number>> = {
  core: 1000,
  node: 300,
  cluster: 100,
  mirror: 100,
  tier: 30,
  limits: 30,
  late: 30,
  mqtt: 100,
  deletion: 100,
  starvation: 20,
  liveness: 20,
  space: 20,
  backup: 30,
  slaves: 30,
}
