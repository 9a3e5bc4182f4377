/** The parts of RocketMQ's launcher that need no JVM. test/rocketmq has the others. */
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { connect, createServer } from 'node:net'
import { join } from 'node:path'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { brokerSettings, readBrokerConf } from '../../../../src/local-cluster/rocketmq/broker-conf.ts'
import { Relay } from '../../../../src/local-cluster/rocketmq/relay.ts'
import { distDir } from '../../../../testkit/paths.ts'
import { freePorts } from '../../../../testkit/ports.ts'
import { buildPackage, PackageProcesses } from '../../../support/package-processes.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

beforeAll(buildPackage)

function confOf(text: string) {
  const path = join(temporaryDirectory(), 'broker.conf')
  writeFileSync(path, text)
  return readBrokerConf(path)
}

test("ignores what would reach a production broker's files, cluster or services", () => {
  const keys = (
    'storePathRootDir storePathDLedgerCommitLog readOnlyCommitLogStorePaths abortFile storeCheckpoint rocketmqHome ' +
    'namesrvAddr fetchNamesrvAddrByAddressServer fetchControllerAddrByDnsLookup haMasterAddress brokerIP1 listenPort ' +
    'bindAddress metricsExporterType messageStorePlugIn objectStoreSecretKey socksProxyConfig aclEnable ' +
    'authenticationEnabled initAuthenticationUser brokerName brokerRole dLegerPeers enableDLegerCommitLog'
  ).split(' ')
  const tuning = { mappedFileSizeCommitLog: '1', transientStorePoolEnable: '1', autoCreateTopicEnable: '1' }
  const conf = confOf([...keys, ...Object.keys(tuning)].map((key) => `${key} = 1`).join('\n'))
  expect(conf).toEqual({ ignored: keys, settings: tuning })
  expect(() => confOf('<configuration/>')).toThrow('is not a broker.conf: line 1')
})

test('the file overrides the settings of a mode, unless the mode is named after them', () => {
  const conf = confOf('flushDiskType=ASYNC_FLUSH\nwaitTimeMillsInSendQueue=200')
  const own = { waitTimeMillsInSendQueue: '200' }
  expect(brokerSettings('controller', conf, false)).toMatchObject({ ...own, flushDiskType: 'ASYNC_FLUSH' })
  expect(brokerSettings('sync-async', conf, false)).toMatchObject({ ...own, flushDiskType: 'SYNC_FLUSH' })
})

test('the relay delays a round trip, and closes a connection whose data it has dropped', async () => {
  const port = await freePorts(2)
  const received: string[] = []
  const echo = createServer((socket) => socket.on('data', (chunk) => received.push(String(chunk))).pipe(socket))
  const relay = new Relay({ host: '127.0.0.1', routes: [[port, port + 1]], rttMs: 40 }, distDir)
  onTestFinished(() => relay.close().finally(() => echo.close()))
  await once(echo.listen(port + 1, '127.0.0.1'), 'listening')
  expect(await relay.order('count')).toBe(0)
  const client = connect(port, '127.0.0.1')
  const startMs = performance.now()
  client.write('first')
  await once(client, 'data')
  expect(performance.now() - startMs).toBeGreaterThan(39)
  expect(await relay.order('drop')).toBe(1)
  client.on('error', () => undefined)
  // More than the sockets can buffer, so the relay has read some of it when the write completes.
  await new Promise((resolve) => client.write(Buffer.alloc(64 * 2 ** 20), resolve))
  expect(await relay.order('pass')).toBe(0)
  expect(received).toEqual(['first'])
  await relay.close()
  await expect(relay.order('count')).rejects.toThrow('the relay is closed')
})

test.for([
  ['5.5.1', ['--rocketmq', 'other'], {}, /other does not exist; pass the directory of an unpacked/],
  ['5.5.1', ['--rocketmq', '.', '--broker-conf', 'lib'], {}, /lib is a directory, not a file/],
  ['5.5.1', ['--rocketmq', '.', '--dry-run'], {}, /--dry-run cannot be used with --rocketmq/],
  ['5.5.1', ['--rocketmq', 'lib'], {}, /has no file rocketmq-broker-VERSION\.jar; pass the directory of an unpacked/],
  ['4.7.1', ['--rocketmq', '.'], {}, /has RocketMQ 4\.7\.1; use 4\.9 or 5\.x/],
  [
    '5.5.1',
    ['--rocketmq', '.'],
    { JAVA_HOME: '', PATH: '' },
    /RocketMQ needs Java, but there is no java on the PATH; install/,
  ],
  ['5.5.1', ['--rocketmq', '.'], { JAVA_HOME: 'gone' }, /needs Java, but JAVA_HOME is gone, which has no bin\/java/],
  ['5.5.1', ['--rocketmq', '.', '--profile', 'slow-disk'], {}, /RocketMQ's fsyncs cannot be delayed/],
  ['5.5.1', ['--rocketmq', '.', '--rocketmq-modes', 'raft'], {}, /master-slave, sync-sync/],
  ['5.5.1', ['--broker-conf', 'broker.conf'], {}, /--broker-conf needs --rocketmq/],
] as const)('compare refuses at once: RocketMQ %s, %j, %j', async ([version, options, variables, message]) => {
  const dir = temporaryDirectory()
  mkdirSync(join(dir, 'lib'))
  writeFileSync(join(dir, `lib/rocketmq-broker-${version}.jar`), '')
  const processes = new PackageProcesses()
  onTestFinished(() => processes.end())
  const run = processes.raftmq(dir, ['compare', ...options], variables)
  expect(await run.exit).not.toBe(0)
  expect(run.errors()).toMatch(message)
})
