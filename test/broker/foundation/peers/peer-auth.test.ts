/** Peer challenge-response authentication, with honest nodes and with an attacker who lacks the secret. */
import { describe, expect, test } from 'vitest'
import { MINIMUM_LEVEL } from '../../../../src/domain/feature-levels.ts'
import { newNonce, type PeerAuth, PeerProofs } from '../../../../src/broker/foundation/peers/peer-auth.ts'
import { helloOf, type Identity } from '../../../../src/broker/foundation/peers/peer-handshake.ts'
import type { PeerSocket } from '../../../../src/broker/foundation/peers/peer-socket.ts'
import { type PeerFrame, PeerFrameKind } from '../../../../src/broker/foundation/peers/peer-wire.ts'
import { Peers } from '../../../../src/broker/foundation/peers/peers.ts'
import { ClusterSecret } from '../../../../src/domain/cluster-secret.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { RecordedLog } from '../../../support/recorded-log.ts'
import { MemoryPeerNetwork } from './memory-peer-network.ts'

const OLD = 'the old cluster secret'
const NEW = 'the new cluster secret'
const required = (...secrets: string[]): PeerAuth => ({
  secret: new ClusterSecret(secrets.join('\n'), 'test'),
  isRequired: true,
})
const optional = (secret: string): PeerAuth => ({ ...required(secret), isRequired: false })
const addresses = new Map([0, 1].map((port) => [`n${port}`, { host: 'h', port }]))

const identityOf = (id: string): Identity => ({
  group: 'g',
  id,
  clusterId: 'c',
  incarnation: id,
  peerAddress: undefined,
  brokerName: 'broker-a',
  brokerClusterName: 'DefaultCluster',
  featureLevel: MINIMUM_LEVEL,
  supportedLevel: MINIMUM_LEVEL,
  maxUnflushedBytes: 1,
  nowMs: 0,
})

class Fixture {
  readonly clock = new ManualClock()
  readonly network = new MemoryPeerNetwork()
  readonly log = new RecordedLog()

  async start(port: number, auth: PeerAuth | undefined): Promise<Peers> {
    const { clock, network, log } = this
    const link = { dialTimeoutMs: 1000, redialMinMs: 10, redialMaxMs: 100, maxInFlight: 4 }
    const identity = (): Identity => ({ ...identityOf(`n${port}`), nowMs: clock.nowMs() })
    const peers = new Peers({ identity, addresses, listen: { host: 'h', port }, auth, network, clock, log, link })
    await peers.start()
    return peers
  }

  async settle(): Promise<void> {
    for (let round = 0; round < 30; round++) {
      await Promise.resolve()
      this.clock.advance(10)
    }
  }

  async dial(port: number): Promise<{ readonly socket: PeerSocket; readonly frames: PeerFrame[] }> {
    const socket = await this.network.dial('h', port)
    const frames: PeerFrame[] = []
    socket.listen({ frame: (frame) => frames.push(frame), closed: () => undefined })
    return { socket, frames }
  }
}

test.each<[string, PeerAuth | undefined, PeerAuth | undefined, boolean]>([
  ['the same secret', required(OLD), required(OLD), true],
  ['different secrets', required(OLD), required(NEW), false],
  ['a required secret and no secret', required(OLD), undefined, false],
  ['an optional secret and no secret', optional(OLD), undefined, true],
  ['an optional and a required secret', optional(OLD), required(OLD), true],
  ['different optional secrets', optional(OLD), optional(NEW), false],
  ['rotation, step 1', required(OLD), required(OLD, NEW), true],
  ['rotation, step 2', required(OLD, NEW), required(NEW, OLD), true],
  ['rotation, step 3', required(NEW, OLD), required(NEW), true],
])('peers with %s', async (_, first, second, isLinked) => {
  const fixture = new Fixture()
  const a = await fixture.start(0, first)
  const b = await fixture.start(1, second)
  await fixture.settle()
  expect([a.isReachable('n1'), b.isReachable('n0')]).toEqual([isLinked, isLinked])
  expect(fixture.log.warnings.length === 0).toBe(isLinked)
})

describe('an attacker connecting to a node', () => {
  const hello = helloOf(identityOf('n1'), 'n0', 'service')
  const { secret } = required(OLD)
  const empty: Buffer = Buffer.alloc(0)

  test('is not served, learns nothing and displaces no member', async () => {
    const fixture = new Fixture()
    const a = await fixture.start(0, required(OLD))
    const b = await fixture.start(1, required(OLD))
    const events: string[] = []
    a.handle('record', (from) => Promise.resolve({ meta: events.push(from) }))
    a.onLost((peer) => events.push(`lost ${peer}`))
    await fixture.settle()
    for (const nonce of [[], [newNonce()]]) {
      const { socket, frames } = await fixture.dial(0)
      socket.send(PeerFrameKind.hello, { ...hello, supportedLevel: 7, clusterId: 'guess' }, nonce)
      for (let id = 0; id < 2; id++) socket.send(PeerFrameKind.request, { id, method: 'record' }, [])
      expect(frames.at(-1)).toMatchObject({ kind: PeerFrameKind.rejection, payload: empty })
      expect(frames.at(-1)?.meta).toMatchObject({ reason: expect.stringMatching(/^authentication failed/) })
    }
    expect([events, a.supportedLevelOf('n1'), b.isReachable('n0')]).toEqual([[], MINIMUM_LEVEL, true])
    expect(fixture.log.texts).toEqual(['a connection to the peer port failed authentication'])
  })

  test('cannot replay a proof, reuse it for another hello, or reflect the acceptor’s proof', async () => {
    const fixture = new Fixture()
    await fixture.start(0, required(OLD))
    const dialler = newNonce()
    const attempt = async (prove: (acceptor: Buffer) => Buffer): Promise<unknown> => {
      const { socket, frames } = await fixture.dial(0)
      socket.send(PeerFrameKind.hello, hello, [dialler])
      socket.send(PeerFrameKind.proof, null, [prove(frames[0]?.payload ?? empty)])
      return frames[1]?.kind
    }
    let recorded = empty
    const proofs = (acceptor: Buffer, signed = hello): PeerProofs =>
      new PeerProofs(secret, signed, { dialler, acceptor })
    expect(
      await attempt((acceptor) => {
        recorded = proofs(acceptor).ofDialler()
        return recorded
      }),
    ).toBe(PeerFrameKind.welcome)
    expect(await attempt(() => recorded)).toBe(PeerFrameKind.rejection)
    expect(await attempt((acceptor) => proofs(acceptor).ofAcceptor(hello))).toBe(PeerFrameKind.rejection)
    for (const change of [
      { from: 'n2' },
      { to: 'n2' },
      { clusterId: 'd' },
      { group: 'h' },
      { linkKind: 'raft' as const },
    ]) {
      expect(await attempt((acceptor) => proofs(acceptor, { ...hello, ...change }).ofDialler())).toBe(
        PeerFrameKind.rejection,
      )
    }
  })
})

test.each([
  ['a welcome', PeerFrameKind.welcome, helloOf(identityOf('n1'), 'n0', 'service')],
  ['a removal', PeerFrameKind.rejection, { reason: 'removed', isRemoved: true }],
])('%s from an attacker posing as a peer is ignored', async (_, kind, response) => {
  for (const isChallenging of [false, true]) {
    const fixture = new Fixture()
    await fixture.network.listen('h', 1, (socket) => {
      const frame = (received: PeerFrame): void => {
        if (isChallenging && received.kind === PeerFrameKind.hello) {
          socket.send(PeerFrameKind.challenge, null, [received.payload])
        } else socket.send(kind, response, [received.payload])
      }
      socket.listen({ frame, closed: () => undefined })
    })
    const node = await fixture.start(0, required(OLD))
    let isRemoved = false
    node.onRemoved(() => {
      isRemoved = true
    })
    await fixture.settle()
    expect([node.isReachable('n1'), isRemoved]).toEqual([false, false])
  }
})
