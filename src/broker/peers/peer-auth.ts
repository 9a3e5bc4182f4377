/**
 * Mutual challenge-response on the cluster secret (docs/operations/security.md).
 *
 *   dialler                                   acceptor
 *   hello + nonce D                     →
 *                                       ←     challenge: nonce A
 *   proof: HMAC(dial, D, A, hello)      →
 *                                       ←     welcome or refusal + HMAC(accept, D, A, hello, that answer)
 *
 * Nonces and proofs travel as frame payloads. The nonces rule out replay, the two purposes reflection. The hello names both ids,
 * group, cluster and lane, so a proof is good for one connection only. The acceptor proves nothing before the dialler has:
 * dialling members yields no proof to relay or to guess the secret from.
 */
import { randomBytes } from 'node:crypto'
import type { ClusterSecret } from '../../lib/cluster-secret.ts'
import type { Hello, Refusal } from './peer-handshake.ts'

export interface PeerAuth {
  readonly secret: ClusterSecret
  /** False while a running group is being given its secret: peers without one are still accepted. */
  readonly isRequired: boolean
}

export const NONCE_BYTES = 32

export const newNonce = (): Buffer => randomBytes(NONCE_BYTES)

/** The proofs of one connection. */
export class PeerProofs {
  readonly #secret: ClusterSecret
  readonly #transcript: readonly (string | Buffer)[]

  constructor(secret: ClusterSecret, hello: Hello, nonces: { readonly dialler: Buffer; readonly acceptor: Buffer }) {
    this.#secret = secret
    this.#transcript = [Buffer.from(nonces.dialler), Buffer.from(nonces.acceptor), canonical(hello)]
  }

  ofDialler(): Buffer {
    return this.#secret.prove('peer-dial', ...this.#transcript)
  }

  isOfDialler(proof: Uint8Array): boolean {
    return this.#secret.verify(proof, 'peer-dial', ...this.#transcript)
  }

  ofAcceptor(answer: Hello | Refusal): Buffer {
    return this.#secret.prove('peer-accept', ...this.#transcript, canonical(answer))
  }

  isOfAcceptor(proof: Uint8Array, answer: Hello | Refusal): boolean {
    return this.#secret.verify(proof, 'peer-accept', ...this.#transcript, canonical(answer))
  }
}

/** A fixed list of fields: a later version may add others without invalidating proofs during a rolling upgrade. */
const covered = [
  'formatVersion',
  'commandVersion',
  'group',
  'clusterId',
  'from',
  'to',
  'incarnation',
  'lane',
  'place',
  'maxUnflushedBytes',
  'nowMs',
  'reason',
  'isRemoved',
]

const canonical = (message: Hello | Refusal): string => JSON.stringify(message, covered)
