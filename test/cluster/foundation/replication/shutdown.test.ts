import { afterEach, beforeEach, expect, test } from 'vitest'
import { startBroker } from '../../../../src/server/main.ts'
import type { RunningBroker } from '../../../../src/server/running-broker.ts'
import { unusedPorts } from '../../../../src/local-cluster/free-ports.ts'
import { thisMachine } from '../../../../src/process/machine.ts'
import { machineDisk } from '../../../../src/local-cluster/faults/machine-disk.ts'
import { type Clock, systemClock } from '../../../../src/lib/clock.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import { systemRandom } from '../../../../src/lib/prng.ts'
import type { RemotingClient } from '../../../../src/remoting/client.ts'
import { RequestCode, ResponseCode } from '../../../../src/remoting/codes.ts'
import type { RemotingCommand } from '../../../../src/remoting/command.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { until } from '../../../support/until.ts'
import { runtime, withRemoting } from '../../support/admin-calls.ts'
import { nodeConfiguration } from '../../../support/cluster.ts'

let dir = ''
let address = ''
let disk = machineDisk({ clock: systemClock, discardUnsynced: false })
let running: RunningBroker | undefined

beforeEach(() => {
  dir = temporaryDirectory()
  disk = machineDisk({ clock: systemClock, discardUnsynced: false })
})

afterEach(async () => {
  disk.set([])
  await running?.close()
  running = undefined
})

/** Starts a single broker and waits until it is ready. */
async function start(clock: Clock = systemClock): Promise<RunningBroker> {
  const [port, haPort] = await unusedPorts(2, systemRandom)
  address = `127.0.0.1:${port}`
  const properties = {
    brokerName: 'broker-a',
    brokerRole: 'ASYNC_MASTER',
    flushDiskType: 'SYNC_FLUSH',
    brokerIP1: '127.0.0.1',
    bindAddress: '127.0.0.1',
    listenPort: String(port),
    haListenPort: String(haPort),
    storePathRootDir: dir,
  }
  const started = await startBroker(nodeConfiguration(properties, { ...thisMachine(), namesrvAddr: undefined }), {
    log: silentLog,
    clock,
    random: systemRandom,
    pid: process.pid,
    fileSystem: disk,
  })
  running = started
  await until('the broker is the leader', () => started.status.isReady)
  return started
}

function send(client: RemotingClient): Promise<RemotingCommand> {
  const header = {
    producerGroup: 'p',
    topic: 'demo',
    defaultTopic: 'TBW102',
    defaultTopicQueueNums: 1,
    queueId: 0,
    sysFlag: 0,
    bornTimestamp: 0,
    flag: 0,
  }
  return client.invoke(address, { code: RequestCode.SEND_MESSAGE, header, body: Buffer.from('x') }, 10_000)
}

const isInFlight = (client: RemotingClient): Promise<unknown> =>
  until('the send is in the log', async () => {
    const info = await runtime(client, address)
    return Number(info.get('raftmq.inFlightBytes')) > 0
  })

test('a single broker completes in-flight sends before it stops', async () => {
  const broker = await start()
  await withRemoting(async (client) => {
    expect((await send(client)).code).toBe(ResponseCode.SUCCESS)
    disk.set([{ on: 'sync', path: 'commitlog', delayMs: 300 }])
    const late = send(client)
    await isInFlight(client)
    await broker.close()
    expect((await late).code).toBe(ResponseCode.SUCCESS)
  })
})

test('a broker with a full disk stops on request and keeps its acknowledged messages', async () => {
  const broker = await start()
  await withRemoting(async (client) => {
    expect((await send(client)).code).toBe(ResponseCode.SUCCESS)
    disk.set([{ on: 'write', path: 'commitlog', code: 'ENOSPC' }])
    const indeterminate = send(client).catch(() => undefined)
    await until('the disk is full', () => broker.status.isDiskFull)
    await broker.close()
    expect(await broker.ended).toBeUndefined()
    expect((await indeterminate)?.code).not.toBe(ResponseCode.SUCCESS)
    disk.set([])
    await start()
    const queue = { topic: 'demo', queueId: 0 }
    const response = await client.invoke(address, { code: RequestCode.GET_MAX_OFFSET, header: queue }, 5_000)
    expect(Number(response.fields.get('offset'))).toBeGreaterThan(0)
  })
})

/** A clock that counts uncancelled intervals. A leaked interval would keep the whole node in memory. */
function counting(): { readonly clock: Clock; readonly running: () => number } {
  const running = new Set<object>()
  const clock: Clock = {
    ...systemClock,
    every(periodMs, run) {
      const timer = systemClock.every(periodMs, run)
      running.add(timer)
      return {
        cancel() {
          running.delete(timer)
          timer.cancel()
        },
      }
    },
  }
  return { clock, running: () => running.size }
}

test.each(['is closed', 'is killed', 'has a disk failure'])(
  'a broker that %s cancels all its intervals',
  async (how) => {
    const { clock, running: intervals } = counting()
    const broker = await start(clock)
    expect(intervals()).toBeGreaterThan(0)
    if (how === 'is closed') await broker.close()
    else if (how === 'is killed') broker.kill()
    else {
      disk.set([{ on: 'write', path: 'commitlog', code: 'EIO' }])
      await withRemoting((client) => send(client).catch(() => undefined))
    }
    await broker.ended
    expect(intervals()).toBe(0)
  },
)
