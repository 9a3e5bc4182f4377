/**
 * Refuses to promote a learner whose certificate clients would reject: as the leader, it would be unreachable for them.
 * The peer handshake does not detect this, because it ignores host names. The learner reports its certificate over the
 * peer link, since the leader may have no route to the address that clients use.
 */
import { errorMessage } from '../../../lib/errors.ts'
import { arrayOf, type Guarded, isString, shape } from '../../../lib/guards.ts'
import type { CertificateFiles } from '../../../net/tls/certificate-files.ts'
import { serverCertificateError } from '../../../net/tls/chain.ts'
import { certificateOf } from '../../../net/tls/pem.ts'
import { raftErrors } from '../../../raft/protocol/errors.ts'
import type { Base } from '../base/base.ts'
import { brokerError } from '../common/errors.ts'
import { fromPeer } from '../peers/peer-wire.ts'

export interface PromotionCheckDeps extends Base {
  /** Undefined if this node has no certificate files. */
  readonly certificates: CertificateFiles | undefined
}

const isClientPort = shape({
  /** The certificate and its intermediate certificates, as PEM. */
  chain: arrayOf(isString),
  /** The names under which clients reach the node. */
  hosts: arrayOf(isString),
})
type ClientPort = Guarded<typeof isClientPort>
const METHOD = 'clientPort'
const TIMEOUT_MS = 1_000

export class PromotionCheck {
  readonly #deps: PromotionCheckDeps

  constructor(deps: PromotionCheckDeps) {
    this.#deps = deps
    deps.peers.handle(METHOD, () => {
      const chain = deps.certificates?.current.chain.map(String) ?? []
      const meta: ClientPort = { chain, hosts: [deps.options.advertised.host, ...this.#stableHosts] }
      return Promise.resolve({ meta })
    })
  }

  get #stableHosts(): string[] {
    const { stableAddress } = this.#deps.options
    return stableAddress === undefined ? [] : [stableAddress.host]
  }

  /** Rejects with `BROKER_UNVERIFIABLE_NODE`, or with `RAFT_NOT_CAUGHT_UP` if the learner does not respond. */
  async verify(id: string): Promise<void> {
    const { certificates, peers, clock } = this.#deps
    // Without certificate files, clients cannot verify this leader either. They evidently do not verify nodes, so the
    // learner needs no check.
    if (certificates === undefined) return
    const { meta } = await peers.sendRequest(id, { method: METHOD, timeoutMs: TIMEOUT_MS }).catch((error: unknown) => {
      throw raftErrors.create(
        'RAFT_NOT_CAUGHT_UP',
        `${id} is not a reachable learner (${errorMessage(error)}); if it is running, check that the group's CA issued its certificate`,
      )
    })
    const { chain, hosts } = fromPeer(isClientPort, meta, 'client port')
    const reason = serverCertificateError(chain.map(certificateOf), {
      trusted: certificates.current.trusted,
      hosts: [...hosts, ...this.#stableHosts],
      nowMs: clock.nowMs(),
    })
    if (reason === undefined) return
    throw brokerError(
      'BROKER_UNVERIFIABLE_NODE',
      `cannot promote ${id}, because clients cannot verify it: ${reason}. Install a certificate from "raftmq cert issue --host HOST" ` +
        'or "raftmq cert renew --host HOST --add-names NAMES", and repeat the command',
    )
  }
}
