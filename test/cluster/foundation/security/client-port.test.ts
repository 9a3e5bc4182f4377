import { expect, onTestFinished, test } from 'vitest'
import { startBroker } from '../../../../src/server/main.ts'
import { systemClock } from '../../../../src/lib/clock.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import { systemRandom } from '../../../../src/lib/prng.ts'
import { RequestCode, ResponseCode } from '../../../../src/remoting/codes.ts'
import { maxConnectionsFor } from '../../../../src/remoting/server.ts'
import { freePorts } from '../../../../testkit/ports.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { until } from '../../../support/until.ts'
import { pullHeader } from '../../../gateway/remoting/bindings/request-headers.ts'
import { runtime, withRemoting } from '../../support/admin-calls.ts'
import { nodeConfiguration } from '../../../support/cluster.ts'

/** Starts a node that listens for clients on `listenPort`. */
async function start(
  listenPort: number,
  settings: {
    readonly vipChannel?: boolean
    readonly openFilesMax?: number
    readonly options?: Readonly<Record<string, number>>
  },
): Promise<void> {
  const { vipChannel = false, options = {}, ...limits } = settings
  const directory = temporaryDirectory()
  const properties = {
    namesrvAddr: '127.0.0.1:1',
    brokerIP1: '127.0.0.1',
    bindAddress: '127.0.0.1',
    listenPort,
    storePathRootDir: directory,
    vipChannel,
    ...options,
  }
  const parts = { log: silentLog, clock: systemClock, random: systemRandom, pid: process.pid, ...limits }
  const node = await startBroker(nodeConfiguration(properties), parts)
  onTestFinished(async () => {
    node.kill()
    await node.ended
  })
}

test.each([true, false])('listens on listenPort - 2 only if vipChannel is set (vipChannel=%s)', async (vipChannel) => {
  const basePort = await freePorts(4)
  await start(basePort + 2, { vipChannel })
  const responses = await withRemoting((client) =>
    Promise.allSettled([basePort + 2, basePort].map((port) => runtime(client, `127.0.0.1:${port}`))),
  )
  expect(responses.map(({ status }) => status)).toEqual(['fulfilled', vipChannel ? 'fulfilled' : 'rejected'])
})

test('derives the connection limit from the open file limit', () => {
  expect([1_024, 4_096, 20_000, undefined].map(maxConnectionsFor)).toEqual([512, 3_096, 10_000, 10_000])
})

test('rejects connections that would use up the file descriptors reserved for the log', async () => {
  const port = await freePorts(2)
  await start(port, { openFilesMax: 4 })
  const query = (): Promise<unknown> => withRemoting((client) => runtime(client, `127.0.0.1:${port}`))
  await withRemoting((first) =>
    withRemoting(async (second) => {
      await Promise.all([first, second].map((client) => runtime(client, `127.0.0.1:${port}`)))
      await expect(query()).rejects.toThrow()
    }),
  )
  await until('a connection is accepted again', () =>
    query().then(
      () => true,
      () => false,
    ),
  )
})

test('long-polling pulls do not count against the in-flight limit', async () => {
  const port = await freePorts(2)
  await start(port, { options: { maxInFlightBytes: 65_536, maxMessageSize: 1_000 } })
  const address = `127.0.0.1:${port}`
  await withRemoting(async (client) => {
    // One large body stands in for thousands of pulls.
    const body = Buffer.alloc(250_000)
    const pull = (sysFlag: number) => ({
      code: RequestCode.PULL_MESSAGE,
      header: pullHeader('TBW102', { sysFlag }),
      body,
    })
    const topicExists = async (): Promise<boolean> =>
      (await client.invoke(address, pull(4), 30_000)).code === ResponseCode.PULL_NOT_FOUND
    await until('the topic exists', topicExists)
    const responses: unknown[] = []
    for (let at = 0; at < 40; at++) {
      client.invokeCallback(address, pull(6), 60_000, (...response) => responses.push(response))
    }
    expect((await client.invoke(address, { code: RequestCode.GET_BROKER_RUNTIME_INFO }, 30_000)).code).toBe(0)
    expect(responses).toEqual([])
  })
})
