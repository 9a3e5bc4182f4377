/** Hostile peer traffic: a handshake in a member's name, then Raft messages and forwarded requests. */
import { LATEST_LEVEL } from '../../src/domain/feature-levels.ts'
import { ForwardedSession } from '../../src/broker/foundation/api/context.ts'
import { encodeCall } from '../../src/broker/foundation/forwarding/call-codec.ts'
import { FORWARD_METHOD } from '../../src/broker/foundation/forwarding/forwarder.ts'
import { encodePeerFrame, PEER_FORMAT_VERSION, PeerFrameKind } from '../../src/broker/foundation/peers/peer-wire.ts'
import { checkRemotingRequest } from '../../src/gateway/remoting/peer-requests.ts'
import type { Random } from '../../src/lib/prng.ts'
import { chance, edgeNumbers, mutateBytes, mutateValue, pick } from './mutations.ts'

export function peerConversation(random: Random, to: string, members: readonly string[]): Buffer {
  const from = pick(
    random,
    members.filter((id) => id !== to),
  )
  const term = pick(random, [2, 1_000, 2 ** 53 - 1])
  const hello = {
    formatVersion: PEER_FORMAT_VERSION,
    featureLevel: pick(random, [1, 1, 1, 2 ** 53 - 1]),
    supportedLevel: LATEST_LEVEL,
    nowMs: 0,
    brokerName: 'broker-a',
    brokerClusterName: 'DefaultCluster',
    group: 'broker-a',
    from,
    to,
    incarnation: 'fuzz',
    linkKind: pick(random, ['raft', 'service']),
    maxUnflushedBytes: 1,
    nonce: Buffer.alloc(32).toString('hex'),
    proof: Buffer.alloc(32),
  }
  const raft = {
    from,
    to,
    term,
    lastIndex: term,
    lastTerm: term,
    transfer: true,
    session: 1,
    prevIndex: 0,
    prevTerm: 0,
    commit: 0,
    runs: [],
    memberships: [],
  }
  const frame = (kind: PeerFrameKind, meta: unknown, payload: readonly Buffer[] = []): Buffer => {
    const mutated = Buffer.isBuffer(meta) || chance(random, 0.6) ? meta : mutateValue(random, meta)
    const bytes = Buffer.concat(encodePeerFrame(kind, mutated, payload))
    return chance(random, 0.1) ? mutateBytes(random, bytes) : bytes
  }
  const forgedCall = (): Buffer[] => {
    const fields = { topic: 'checked', AccessKey: 'admin' }
    const request = {
      code: 215,
      language: 0,
      version: 0,
      oneway: false,
      isChecked: true,
      fields,
      body: Buffer.alloc(0),
    }
    const context = { principal: { username: 'admin' }, session: new ForwardedSession('127.0.0.1', 1) }
    return encodeCall(checkRemotingRequest, context, chance(random, 0.6) ? request : mutateValue(random, request), {
      timeoutMs: 1_000,
    })
  }
  const fixedLayoutMeta = (): Buffer => {
    const bytes = Buffer.alloc(49, pick(random, [1, 2]))
    for (let at = 1; at < bytes.length; at += 8) {
      bytes.writeBigInt64BE(BigInt.asIntN(64, BigInt(Math.trunc(pick(random, edgeNumbers)))), at)
    }
    return bytes
  }
  const generators = [
    () => frame(PeerFrameKind.raft, { ...raft, type: pick(random, ['vote', 'preVote', 'append', 'timeoutNow']) }),
    () => frame(PeerFrameKind.fixedLayout, fixedLayoutMeta()),
    () => frame(PeerFrameKind.request, { id: 1, method: FORWARD_METHOD }, forgedCall()),
    () => frame(pick(random, Object.values(PeerFrameKind)), hello),
  ]
  const handshake = chance(random, 0.9) ? [frame(PeerFrameKind.hello, hello)] : []
  return Buffer.concat([
    ...handshake,
    ...Array.from({ length: random.integer(1, 6) }, () => pick(random, generators)()),
  ])
}
