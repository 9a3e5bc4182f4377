/**
 * Tests whether this node reaches a name server. The probe must close a connection that has stalled in TCP backoff, so
 * it has connections of its own. If it closed the one used for registration, the name server would drop the
 * registration.
 */
import { SystemTopic } from '../message/topic-name.ts'
import { type ClientDeps, RemotingClient } from '../remoting/client.ts'
import { RequestCode } from '../remoting/codes.ts'
import { isLoopback } from '../lib/hosts.ts'

const TIMEOUT_MS = 3_000
/**
 * Every name server answers this without credentials. Any response will do. Without `raftmqNodeAddrs`, one that has no
 * brokers would close the connection.
 */
const REQUEST = {
  code: RequestCode.GET_ROUTEINFO_BY_TOPIC,
  header: { topic: SystemTopic.autoCreate, raftmqNodeAddrs: false },
}

export class NamesrvProbe {
  readonly #client: RemotingClient

  constructor(deps: Pick<ClientDeps, 'clock' | 'log' | 'sockets'>) {
    this.#client = new RemotingClient(deps)
  }

  /** Resolves with whether the name server is on this host, or with undefined if it does not respond. */
  readonly probe = async (address: string): Promise<{ address: string; isLocal: boolean } | undefined> => {
    try {
      await this.#client.invoke(address, REQUEST, TIMEOUT_MS)
    } catch {
      this.#client.closeIfUnresponsive(address, TIMEOUT_MS)
      return undefined
    }
    const { remoteHost = '', localAddress = '' } = this.#client.existing(address) ?? {}
    return { address, isLocal: isLoopback(remoteHost) || localAddress.startsWith(`${remoteHost}:`) }
  }

  close(): void {
    this.#client.close()
  }
}
