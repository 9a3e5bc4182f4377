/** RocketMQ's controller mode with three replicas, to which the benchmarks and the failover matrix compare RaftMQ. */
import * as z from 'zod/mini'
import { sendRaw } from '../raw-request.ts'

export const REPLICAS = 3
const CONTROLLER_GET_SYNC_STATE_DATA = 1_006
const TIMEOUT_MS = 3_000

/** The settings with which a name server is the only controller, at `address`. */
export const controllerProperties = (address: string): Record<string, string> => ({
  enableControllerInNamesrv: 'true',
  controllerDLegerGroup: 'controller',
  controllerDLegerPeers: `n0-${address}`,
  controllerDLegerSelfId: 'n0',
  controllerStorePath: 'controller',
})

/**
 * The nearest to an fsync on a majority: the master fsyncs, and the slaves confirm from their page cache. The master
 * must wait for every in-sync slave, because the controller may elect any of them.
 */
export const replicaProperties = (controllerAddr: string): Record<string, string> => ({
  enableControllerMode: 'true',
  controllerAddr,
  flushDiskType: 'SYNC_FLUSH',
  allAckInSyncStateSet: 'true',
  minInSyncReplicas: '2',
})

const SyncState = z.object({
  masterAddress: z.string(),
  masterEpoch: z.number(),
  inSyncReplicas: z.array(z.object({ brokerAddress: z.string() })),
})
const SyncStates = z.object({ replicasInfoTable: z.object({ 'broker-a': SyncState }) })

/** The controller's view of `broker-a`. Undefined while there is no controller or no master. */
export async function syncStateOf(controller: string): Promise<z.infer<typeof SyncState> | undefined> {
  try {
    const { body } = await sendRaw(controller, CONTROLLER_GET_SYNC_STATE_DATA, {}, '["broker-a"]', TIMEOUT_MS)
    return SyncStates.parse(JSON.parse(body.toString())).replicasInfoTable['broker-a']
  } catch {
    return undefined
  }
}
