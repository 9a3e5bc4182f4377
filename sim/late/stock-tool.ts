/** A stock tool that keeps its connection when a request times out. The request waits in a paused node. */
import { CLIENT_TIMEOUT_MS } from '../../src/domain/wait-limits.ts'
import { silentLog } from '../../src/lib/log.ts'
import { RemotingClient } from '../../src/remoting/client.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import type { Request } from '../../src/remoting/route.ts'
import type { ClientHost } from '../node/client-host.ts'
import type { Cluster } from '../node/cluster.ts'
import { pick } from '../node/faults.ts'
import { addressOf } from '../node/machine.ts'

const ADDRESS = '10.0.3.100'
const PAUSE_MS = CLIENT_TIMEOUT_MS + 1_000
/** A node that resumes has much to catch up on. */
const SLOW_TURN_MAX_MS = 600

export class StockTool {
  /** One pause at a time leaves a majority running. */
  isBusy = false
  readonly #cluster: Cluster
  readonly #host: ClientHost

  constructor(cluster: Cluster, host: ClientHost) {
    this.#cluster = cluster
    this.#host = host
  }

  /** Pauses a node, sends it `request`, and calls `moveOn` after the timeout. Resolves when the node has resumed. */
  async abandon(request: Request, moveOn: () => Promise<void>): Promise<void> {
    const cluster = this.#cluster
    const host = this.#host
    this.isBusy = true
    const machine = pick(cluster.machines, host.random)
    const endpoint = cluster.endpoint(ADDRESS)
    const sockets = cluster.network.socketsOf(endpoint)
    const client = new RemotingClient({ clock: endpoint.clock, log: silentLog, sockets })
    const invoke = (one: Request) => client.invoke(addressOf(machine), one, CLIENT_TIMEOUT_MS).catch(() => undefined)
    cluster.network.acceptingTurnMs.delete(ADDRESS)
    if (host.random.next() < 0.3) await invoke({ code: RequestCode.GET_BROKER_CONFIG })
    const clock = machine.process?.clock
    cluster.network.acceptingTurnMs.set(ADDRESS, host.random.next() * SLOW_TURN_MAX_MS)
    clock?.stall(PAUSE_MS)
    const resumed = host.sleep(PAUSE_MS + 2 * SLOW_TURN_MAX_MS)
    if (clock !== undefined) await invoke(request)
    await moveOn()
    await resumed
    client.close()
    this.isBusy = false
  }
}
