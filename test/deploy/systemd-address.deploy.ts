/** Changes the stable address of a running cluster, with interruptions, under the load of a default Java client. */
import { lookup } from 'node:dns/promises'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { startClient } from '../../chaos/failover/clients.ts'
import { Periods } from '../../chaos/failover/periods.ts'
import { sleep, systemClock as clock } from '../../src/lib/clock.ts'
import { administrator, config, deploy, deployUntil, initialize, journals, Machine, VIRTUAL_IP } from './machines.ts'
import { stopAtFirstFailure } from './steps.ts'
import { doctorFindings, eventually, raftmq, sandbox, shell } from './tools.ts'

const HOSTS = ['mq0', 'mq1', 'mq2']
const NEW_IP = '10.213.0.101'
/** The address of the test process. */
const BALANCER = '10.213.0.1'
/** A client that had to wait for its next route refresh, or for a pull to time out, would usually exceed this. */
const GAP_MAX_MS = 15_000

const periods = new Periods()
let machines: Machine[]
let environment: Record<string, string>
let stopSends: () => void

async function progress(): Promise<void> {
  const hasProgressed = periods.awaitProgress()
  await eventually(() => expect(hasProgressed()).toBe(true), 120_000, 50)
}

/** Runs `change`, and checks that the client was served during it and is still served. */
async function whileServed(title: string, change: () => Promise<unknown>): Promise<void> {
  periods.begin(clock.monotonicMs())
  await change()
  // Long enough for keepalived to give up an address after its checks have failed.
  await sleep(clock, 5_000)
  await progress()
  const { sendGapMs, deliveryGapMs } = periods.gaps(clock.monotonicMs())
  console.log(
    `${title}: longest gap ${Math.round(sendGapMs)} ms in sends, ${Math.round(deliveryGapMs)} ms in deliveries`,
  )
  expect(sendGapMs).toBeLessThan(GAP_MAX_MS)
}

const holders = async (address: string): Promise<number> =>
  (await Promise.all(machines.map((machine) => machine.hasVirtualIp(address)))).filter(Boolean).length

beforeAll(async () => {
  environment = await initialize(HOSTS)
  machines = await Machine.boot(HOSTS)
  await deploy()
  const { namesrv, secretKey } = administrator(environment)
  await raftmq(['topic', 'create', 'java-stable', '--queues', '1'], environment)
  stopSends = await startClient({
    name: 'java-stable',
    address: namesrv,
    access: { username: 'admin', password: secretKey, caFile: config('admin/ca.pem') },
    pauseMs: 300,
    dir: sandbox('LOGS'),
    onEvent: (event) => periods.record(event, clock.monotonicMs()),
  })
  await progress()
  await raftmq(['init', '--update', '--out', config(), '--virtual-ip', NEW_IP])
})
stopAtFirstFailure(() => journals(machines))

test.each([
  ['between writing and loading the new address', /TASK .*Start or reload keepalived/, 0],
  ['while it installs the new certificates', /TASK .*Note that it has been applied/, 0],
  ['while a node restarts', /TASK .*Start raftmq-broker/, 1_500],
  ['before it removes the old address', /TASK .*Wait until stock clients have left/, 0],
])('a change of the virtual IP is interrupted %s', async (title, pattern, delayMs) => {
  await whileServed(title, () => deployUntil(pattern, delayMs))
  expect(await holders(VIRTUAL_IP)).toBe(1)
})

test('the next run completes the change', async () => {
  await whileServed('new virtual IP', () => deploy())
  expect([await holders(VIRTUAL_IP), await holders(NEW_IP)]).toEqual([0, 1])
})

test('no node switches to a load balancer that does not answer', async () => {
  await raftmq(['init', '--update', '--out', config(), '--load-balancer', BALANCER])
  await whileServed('missing balancer', () => expect(deploy()).rejects.toThrow('so this host was not switched'))
})

test('a load balancer replaces the virtual IP', async () => {
  // What the guide asks of any balancer. The program is the HAProxy of a machine, in the network of this process.
  const root = '/var/lib/machines/mq0/merged'
  const addresses = await Promise.all(HOSTS.map(async (host) => (await lookup(host)).address))
  const lines = [
    'defaults\n mode tcp\n timeout connect 1s\n timeout client 150s\n timeout server 150s\n option redispatch 1',
    `listen nodes\n bind ${BALANCER}:10911,${BALANCER}:10909\n option httpchk GET /health\n timeout check 3s`,
    ' default-server check port 10914 inter 500ms on-marked-down shutdown-sessions',
    ...addresses.map((address, at) => ` server n${at} ${address}`),
  ]
  writeFileSync(join(root, 'balancer.cfg'), `${lines.join('\n')}\n`)
  await shell(
    `setsid chroot ${root} /usr/sbin/haproxy -n 100 -f /balancer.cfg >${sandbox('LOGS')}/balancer.log 2>&1 </dev/null &`,
  )
  await whileServed('load balancer', () => deploy())
  expect(await holders(NEW_IP)).toBe(0)
  for (const machine of machines) {
    expect(await machine.show('raftmq-broker@broker-a', 'Environment')).not.toContain('TRUSTED_SOURCES')
  }
  await eventually(async () => expect(await doctorFindings(environment)).toEqual([]))
})

test('nothing was lost or reordered', async () => {
  stopSends()
  await eventually(() => expect(periods.isDrained).toBe(true))
  expect(periods.counts.filter(({ lost, reordered }) => lost + reordered > 0)).toEqual([])
})
