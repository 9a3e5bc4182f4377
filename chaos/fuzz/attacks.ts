/** The attacks. Each runs until its signal aborts, and leaves no connection open. */
import { connect, type Socket } from 'node:net'
import { connect as connectTls } from 'node:tls'
import { HOST } from '../../src/local-cluster/cluster-plan.ts'
import { sleep, systemClock } from '../../src/lib/clock.ts'
import { type Random, seededRandom } from '../../src/lib/prng.ts'
import type { Credentials } from '../../src/net/signing-key.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { encodeFrame } from '../../src/remoting/frame-writer.ts'
import { requestSigner } from '../../src/remoting/signature.ts'
import { costlyJson } from './mutations.ts'
import { peerConversation } from './peer-frames.ts'
import { frameOf, frameWithHeader, harmlessCodes, type RequestFuzzer } from './requests.ts'
import type { ProcessCluster } from '../../src/local-cluster/process-cluster.ts'
import { admin } from './target.ts'

export interface AttackContext {
  readonly target: ProcessCluster
  readonly fuzzer: RequestFuzzer
  readonly seed: number
  readonly usesTls: boolean
  readonly signal: AbortSignal
}

export interface Attack {
  readonly name: string
  /** The attack's relative share of the total time. */
  readonly weight: number
  /** Skipped on an unsecured cluster, where any client may delete topics. */
  readonly needsSecurity?: boolean
  /** Uses admin credentials, so elections and memory use are not checked. */
  readonly isAuthenticated?: boolean
  /** Resolves with the number of connections made. */
  readonly run: (context: AttackContext) => Promise<number>
}

const FRAMES_PER_CONNECTION = 20
/** Time for the server to process the input before the connection is closed. */
const LINGER_MS = 30

const clientPorts = ({ nodes }: ProcessCluster): number[] => nodes.map(({ plan }) => plan.ports.client)

/** The name server, the leader and one follower. */
function floodedPorts({ nodes, namesrvPort }: ProcessCluster): number[] {
  const portOf = (role: string): number =>
    nodes.find(({ status }) => status?.role === role)?.plan.ports.client ?? namesrvPort
  return [namesrvPort, portOf('leader'), portOf('follower')]
}

function open(port: number, usesTls: boolean): Socket {
  const socket = usesTls ? connectTls({ host: HOST, port, rejectUnauthorized: false }) : connect(port, HOST)
  return socket.on('error', () => undefined)
}

/** Each lane's bytes depend only on the seed. Progress and interleaving depend on timing. */
async function fuzz(
  { seed, signal }: AttackContext,
  linkKinds: readonly (readonly [port: number, next: (random: Random) => Buffer])[],
): Promise<number> {
  let connections = 0
  await Promise.all(
    linkKinds.map(async ([port, next], linkKind) => {
      const random = seededRandom(seed * 100 + linkKind)
      for (; !signal.aborted; connections++) {
        const socket = open(port, false).resume()
        const closed = new Promise((resolve) => socket.once('close', resolve))
        const written = new Promise((resolve) => socket.write(next(random), resolve))
        await Promise.race([closed, written.then(() => sleep(systemClock, LINGER_MS)), sleep(systemClock, 5_000)])
        socket.destroy()
      }
    }),
  )
  return connections
}

interface Flood {
  readonly connections: number
  readonly bytes: () => Buffer
  /** `once`: sends the bytes and stalls. `again`: repeats them for as long as possible, and reconnects when closed. */
  readonly mode: 'once' | 'again'
  readonly reads: boolean
}

function flood(name: string, { connections, bytes, mode, reads }: Flood): Attack {
  const run = async ({ target, usesTls, signal }: AttackContext): Promise<number> => {
    const payload = bytes()
    const sockets = new Set<Socket>()
    let created = 0
    const attack = (port: number): void => {
      if (signal.aborted) return
      created++
      const socket = open(port, usesTls)
      sockets.add(socket)
      // Yield between writes: a socket that accepts everything immediately would starve this process.
      const write = (): void => void socket.write(payload, (error) => mode === 'again' && !error && setImmediate(write))
      write()
      if (reads) socket.resume()
      else socket.pause()
      socket.once('close', () => {
        sockets.delete(socket)
        if (mode === 'again') attack(port)
      })
    }
    for (const port of floodedPorts(target)) for (let count = 0; count < connections; count++) attack(port)
    await new Promise((resolve) => signal.addEventListener('abort', resolve))
    for (const socket of sockets) socket.destroy()
    return created
  }
  return { name, weight: 1, run }
}

function partialFrame(declaredBytes: number, sentBytes: number): Buffer {
  const bytes = Buffer.alloc(sentBytes)
  bytes.writeUInt32BE(declaredBytes)
  return bytes
}

const request = (code: number, body?: string): Buffer =>
  encodeFrame({ form: 1, code, language: 0, version: 0, opaque: 1, flag: 0 }, { body: Buffer.from(body ?? '') })
const repeated = (count: number, next: () => Buffer): Buffer => Buffer.concat(Array.from({ length: count }, next))
const tinyRequests = (): Buffer =>
  repeated(1_000, () =>
    Buffer.concat(
      [RequestCode.GET_ALL_TOPIC_CONFIG, RequestCode.GET_NAMESRV_CONFIG, RequestCode.SEND_MESSAGE].map((code) =>
        request(code),
      ),
    ),
  )

export const attacks: readonly Attack[] = [
  {
    name: 'anonymous-fuzz',
    weight: 4,
    needsSecurity: true,
    run(context) {
      const { target, fuzzer } = context
      const frames = (random: Random): Buffer => repeated(FRAMES_PER_CONNECTION, () => fuzzer.hostileFrame(random))
      const ids = target.nodes.map(({ id }) => id)
      return fuzz(context, [
        ...[target.namesrvPort, ...clientPorts(target)].map((port) => [port, frames] as const),
        ...target.nodes.map(
          ({ id, plan }) => [plan.ports.peer, (random: Random) => peerConversation(random, id, ids)] as const,
        ),
      ])
    },
  },
  flood('nested-headers', {
    connections: 2,
    bytes: () => frameWithHeader(costlyJson('nested', 16e6)),
    mode: 'again',
    reads: true,
  }),
  flood('costly-bodies', {
    connections: 8,
    bytes: () => request(RequestCode.HEART_BEAT, costlyJson('keys', 1.4e6)),
    mode: 'again',
    reads: true,
  }),
  flood('tiny-requests', { connections: 20, bytes: tinyRequests, mode: 'again', reads: true }),
  flood('slow-readers', { connections: 100, bytes: tinyRequests, mode: 'again', reads: false }),
  flood('large-partial-frames', { connections: 300, bytes: () => partialFrame(16e6, 15e6), mode: 'once', reads: true }),
  flood('small-partial-frames', {
    connections: 1_000,
    bytes: () => partialFrame(250_000, 200_000),
    mode: 'once',
    reads: true,
  }),
  {
    name: 'authenticated-fuzz',
    weight: 5,
    isAuthenticated: true,
    run: (context) => signedFuzz(context, admin, harmlessCodes),
  },
]

/** Sends well-formed requests with hostile values and a valid signature to every node. */
export function signedFuzz(context: AttackContext, user: Credentials, codes: readonly number[]): Promise<number> {
  const sign = requestSigner(user)
  const frames = (random: Random): Buffer =>
    repeated(FRAMES_PER_CONNECTION, () => frameOf(random, sign(context.fuzzer.request(random, codes))))
  return fuzz(
    context,
    clientPorts(context.target).map((port) => [port, frames] as const),
  )
}
