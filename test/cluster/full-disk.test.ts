import { mkdtempSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { startBroker } from '../../src/server/main.ts'
import { readBrokerOptions } from '../../src/broker/config/options.ts'
import type { RunningBroker } from '../../src/server/running-broker.ts'
import { unusedPorts } from '../../src/cluster/free-ports.ts'
import { thisMachine } from '../../src/host/machine.ts'
import { systemClock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import { systemRandom } from '../../src/lib/prng.ts'
import { propertiesOf } from '../../src/lib/properties.ts'
import type { RemotingClient } from '../../src/remoting/client.ts'
import { RequestCode, ResponseCode } from '../../src/remoting/codes.ts'
import { FaultyFileSystem } from '../support/faulty-file-system.ts'
import { until } from '../support/until.ts'
import { withRemoting } from './admin-calls.ts'

let dir = ''
let running: RunningBroker | undefined

beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'raftmq-full-'))
})

afterEach(async () => {
  await running?.close()
  await rm(dir, { recursive: true, force: true })
})

/** What a send says of where the message goes, and when. */
interface Sent {
  readonly topic: string
  readonly properties?: string
  readonly bytes?: number
}

async function send(client: RemotingClient, address: string, sent: Sent): Promise<boolean> {
  return (await trySend(client, address, sent)).code === ResponseCode.SUCCESS
}

function trySend(client: RemotingClient, address: string, { topic, properties, bytes = 10_000 }: Sent) {
  const header = {
    producerGroup: 'p',
    topic,
    defaultTopic: 'TBW102',
    defaultTopicQueueNums: 1,
    queueId: 0,
    sysFlag: 0,
    bornTimestamp: 0,
    flag: 0,
    ...(properties !== undefined && { properties }),
  }
  const request = { code: RequestCode.SEND_MESSAGE, header, body: Buffer.alloc(bytes) }
  return client.invoke(address, request, 10_000)
}

/** A broker by itself, whose log lies on `disk`, in segments of 64 KiB. Resolves with its address once it leads. */
async function start(disk: FaultyFileSystem, properties: Readonly<Record<string, string>> = {}): Promise<string> {
  const [port, peerPort] = await unusedPorts(2, systemRandom)
  const all = {
    brokerName: 'broker-a',
    brokerIP1: '127.0.0.1',
    bindAddress: '127.0.0.1',
    listenPort: String(port),
    haListenPort: String(peerPort),
    storePathRootDir: dir,
    mappedFileSizeCommitLog: '65536',
    ...properties,
  }
  running = await startBroker(
    readBrokerOptions(propertiesOf(all, 'a test'), { ...thisMachine(), namesrvAddr: undefined }),
    { log: silentLog, clock: systemClock, random: systemRandom, pid: process.pid, fileSystem: disk },
  )
  await until('the broker leads itself', () => running?.status.isReady)
  return `127.0.0.1:${port}`
}

test('a disk that something else has filled to the last byte takes messages again, for old segments go', {
  timeout: 60_000,
}, async () => {
  const disk = new FaultyFileSystem()
  const address = await start(disk)
  await withRemoting(async (client) => {
    const sends = (): Promise<boolean> => send(client, address, { topic: 'demo' })
    for (let i = 0; i < 40; i++) expect(await sends()).toBe(true)
    await until('room is kept back', () => disk.paths().some((path) => path.endsWith('/reserve')))
    const { totalBytes, freeBytes } = await disk.space()
    disk.capacityBytes = totalBytes - freeBytes
    await until('messages are stored again', () => sends().catch(() => false))
    // The first one had waited for room in the log; the others come to the door after it.
    for (let i = 0; i < 3; i++) await until('more of them are', () => sends().catch(() => false))
  })
})

test('messages that wait outlive a disk that fills up several times within a moment, and keep nobody from writing', {
  timeout: 60_000,
}, async () => {
  const disk = new FaultyFileSystem()
  disk.capacityBytes = 3_000_000
  const address = await start(disk, { messageDelayLevel: '8s' })
  await withRemoting(async (client) => {
    const later = { topic: 'later', properties: 'DELAY\u00011\u0002' }
    for (let i = 0; i < 30; i++) expect(await send(client, address, later)).toBe(true)
    for (let i = 0; i < 600; i++) {
      await until('a message is stored', () => send(client, address, { topic: 'demo' }).catch(() => false))
    }
    expect(running?.status.isDiskFull).toBe(false)
    const count = async (): Promise<number> => {
      const header = { topic: 'later', queueId: 0 }
      const { fields } = await client.invoke(address, { code: RequestCode.GET_MAX_OFFSET, header }, 10_000)
      return Number(fields.get('offset'))
    }
    await until('all that waited has come', async () => (await count()) === 30)
  })
})
