/**
 * Tests whether this node reaches a name server. It has its own connections, because it must replace one that has stalled
 * in TCP backoff, and a name server drops the registrations of a closed connection.
 */
import { SystemTopic } from '../message/topic-name.ts'
import { type ClientDeps, RemotingClient } from '../remoting/client.ts'
import { RequestCode } from '../remoting/codes.ts'

export interface NamesrvProbeDeps extends Pick<ClientDeps, 'clock' | 'log' | 'sockets'> {
  readonly namesrvs: () => readonly string[]
}

const TIMEOUT_MS = 3_000
/** Every name server answers this without credentials. Any response will do. */
const REQUEST = { code: RequestCode.GET_ROUTEINFO_BY_TOPIC, header: { topic: SystemTopic.autoCreate } }

export class NamesrvProbe {
  readonly #namesrvs: NamesrvProbeDeps['namesrvs']
  readonly #client: RemotingClient

  constructor({ namesrvs, ...deps }: NamesrvProbeDeps) {
    this.#namesrvs = namesrvs
    this.#client = new RemotingClient(deps)
  }

  /** Resolves with whether any name server responds, or true if there are none. Never rejects. */
  readonly probe = (): Promise<boolean> => {
    const responses = this.#namesrvs().map((address) =>
      this.#client.invoke(address, REQUEST, TIMEOUT_MS).catch((error: unknown) => {
        this.#client.closeIfUnresponsive(address, TIMEOUT_MS)
        throw error
      }),
    )
    return Promise.any(responses).then(
      () => true,
      () => responses.length === 0,
    )
  }

  close(): void {
    this.#client.close()
  }
}
