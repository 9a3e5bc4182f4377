/**
 * What processes of Node have to do for a send that three of them hold, as a program: bytes, sockets and a file, and
 * nothing of a broker.
 *
 *     follower FLUSH FILE              writes what it is sent to FILE and says so
 *     leader FLUSH FILE PORT PORT      answers a request of RocketMQ's once two of the three have it; PORT: of a follower
 *     sink                             answers a request at once, and keeps nothing
 *     clients PORT COUNT WARM_MS MS    one request in flight each; prints what it measured
 *
 * FLUSH is sync or async: whether a write counts once it is on disk. Servers print their port.
 */
import { once } from 'node:events'
import { constants, openSync, writeFileSync, writeSync, writev } from 'node:fs'
import { connect, createServer, type Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { HOST } from '../../src/cluster/cluster-plan.ts'
import { onRequests } from './successes.ts'

/** A frame as long as that of a message of 128 B with its header. */
const REQUEST = Buffer.alloc(300, 1)
REQUEST.writeUInt32BE(REQUEST.length - 4)
const FILE_BYTES = 32 * 1024 * 1024
const HELD_BYTES = 8

const [role = '', ...args] = process.argv.slice(2)
if (role === 'clients') await clients(args.map(Number))
else if (role === 'follower') await serve(follower(args))
else if (role === 'sink') await serve((socket) => onRequests(socket, (_requests, answers) => socket.write(answers)))
else await serve(await leader(args))

/**
 * Writes in the order in which it is asked, round and round in a file that does not grow; what comes while a durable write is under
 * way goes with the next one. `holds` is told how many bytes it has taken since it began.
 */
function diskOf([flush = '', file = '']: readonly string[], holds: (bytes: number) => void): (bytes: Buffer) => void {
  writeFileSync(file, Buffer.alloc(FILE_BYTES, 1), { flush: true })
  const descriptor = openSync(file, constants.O_WRONLY | (flush === 'sync' ? constants.O_DSYNC : 0))
  let taken = 0
  let waiting: Buffer[] = []
  let isBusy = false
  const writeDurably = (): void => {
    if (isBusy || waiting.length === 0) return
    isBusy = true
    writev(descriptor, waiting, taken % FILE_BYTES, (error, written) => {
      if (error !== null) throw error
      isBusy = false
      taken += written
      writeDurably()
      holds(taken)
    })
    waiting = []
  }
  return (bytes) => {
    if (flush === 'sync') {
      waiting.push(bytes)
      return writeDurably()
    }
    taken += writeSync(descriptor, bytes, 0, bytes.length, taken % FILE_BYTES)
    holds(taken)
  }
}

/** Answers how many bytes it holds, as a double. */
function follower(given: readonly string[]): (socket: Socket) => void {
  let toLeader: Socket | undefined
  const write = diskOf(given, (bytes) => {
    const answer = Buffer.allocUnsafe(HELD_BYTES)
    answer.writeDoubleBE(bytes)
    toLeader?.write(answer)
  })
  return (socket) => {
    toLeader = socket.on('data', write)
  }
}

async function leader([flush = '', file = '', ...ports]: readonly string[]): Promise<(socket: Socket) => void> {
  /** How many bytes each of the three holds. */
  const held = [0, 0, 0]
  /** `end`: how many bytes had come with its requests. */
  const undecided: { socket: Socket; answers: Buffer; end: number }[] = []
  let came = 0
  let coming: Buffer[] = []
  const holds = (member: number, bytes: number): void => {
    held[member] = bytes
    const byTwo = held.toSorted((a, b) => a - b)[1] ?? 0
    const decided = undecided.splice(0, undecided.findLastIndex(({ end }) => end <= byTwo) + 1)
    for (const { socket } of decided) socket.cork()
    for (const { socket, answers } of decided) socket.write(answers)
    for (const { socket } of decided) socket.uncork()
  }
  const write = diskOf([flush, file], (bytes) => holds(0, bytes))
  const peers = await Promise.all(ports.map((port) => open(Number(port))))
  /** What a turn brought leaves together. */
  const leave = (): void => {
    const bytes = Buffer.concat(coming)
    coming = []
    for (const peer of peers) peer.write(bytes)
    write(bytes)
  }
  // Writes so small are read whole, if several at once.
  peers.forEach((peer, at) =>
    peer.on('data', (bytes: Buffer) => holds(at + 1, bytes.readDoubleBE(bytes.length - HELD_BYTES))),
  )
  return (socket) => {
    onRequests(socket, (requests, answers) => {
      came += requests.length
      undecided.push({ socket, answers, end: came })
      if (coming.push(requests) === 1) setImmediate(leave)
    })
  }
}

async function clients([port = 0, count = 0, warmMs = 0, runMs = 0]: readonly number[]): Promise<void> {
  const latencies: number[] = []
  const sockets = await Promise.all(Array.from({ length: count }, () => open(port)))
  for (const socket of sockets) {
    let sentMs = performance.now()
    socket.on('data', () => {
      const nowMs = performance.now()
      latencies.push(nowMs - sentMs)
      sentMs = nowMs
      socket.write(REQUEST)
    })
    socket.write(REQUEST)
  }
  await sleep(warmMs)
  latencies.length = 0
  const beganMs = performance.now()
  await sleep(runMs)
  const perSecond = (latencies.length * 1_000) / (performance.now() - beganMs)
  latencies.sort((a, b) => a - b)
  process.stdout.write(`${JSON.stringify({ perSecond, p50Ms: latencies[latencies.length >> 1] ?? 0 })}\n`)
  process.exit(0)
}

async function open(port: number): Promise<Socket> {
  const socket = connect({ host: HOST, port })
  await once(socket, 'connect')
  return socket.setNoDelay(true)
}

async function serve(accept: (socket: Socket) => void): Promise<void> {
  const server = createServer({ noDelay: true }, (socket) => {
    socket.on('error', () => socket.destroy())
    accept(socket)
  })
  server.listen(0, HOST)
  await once(server, 'listening')
  const address = server.address()
  if (typeof address === 'object' && address !== null) process.stdout.write(`${address.port}\n`)
}
