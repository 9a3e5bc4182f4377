/**
 * Measures what default Java clients of remoting and gRPC see behind the virtual IP of the playbook
 * (docs/reference/failover.md). It prints the gaps, and fails only if a message is lost or reordered, or if the clients
 * do not recover.
 */
import { appendFileSync } from 'node:fs'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { startClient } from '../../chaos/failover/clients.ts'
import { type ClientEvent, Periods } from '../../chaos/failover/periods.ts'
import { Admin } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import { sleep, systemClock as clock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import { administrator, config, deployAsIn, initialize, journals, Machine, VIRTUAL_IP } from './machines.ts'
import { stopAtFirstFailure } from './steps.ts'
import { eventually, raftmq, sandbox } from './tools.ts'

const HOSTS = ['mq0', 'mq1', 'mq2']
const BROKER = 'raftmq-broker@broker-a'
const PROXY = 'raftmq-proxy'
const ROUNDS = 3
const SETTLE_MS = 3_000

const measured = (name: string) => ({ name, periods: new Periods(), rows: [] as string[] })
const remoting = measured('Java client')
const grpc = measured('gRPC Java SDK')
const clients = [remoting, grpc]
const stops: (() => void)[] = []
let machines: Machine[]
let admin: Admin

async function progress(of = clients): Promise<void> {
  const checks = of.map((client) => ({ ...client, hasProgressed: client.periods.awaitProgress() }))
  // The gaps tell a client that has stopped from an ordered consumer that a busy machine keeps behind its producer.
  const stalled = () =>
    checks
      .filter(({ hasProgressed }) => !hasProgressed())
      .map(({ name, periods }) => ({ name, ...periods.gaps(clock.monotonicMs()) }))
  await eventually(() => expect(stalled()).toEqual([]), 120_000, 50)
}

beforeAll(async () => {
  const environment = await initialize(HOSTS)
  // The default depends on the cores of this machine.
  for (const host of HOSTS) appendFileSync(config('hosts', host, 'proxy.env'), 'RAFTMQ_PROXY_WORKERS=2\n')
  machines = await Machine.boot(HOSTS)
  await deployAsIn('deploy-a-group.md', 'Run the playbook')
  const options = administrator(environment)
  admin = new Admin({ ...options, log: silentLog })
  const request = ({ periods }: typeof remoting) => ({
    access: { username: 'admin', password: options.secretKey, caFile: config('admin/ca.pem') },
    pauseMs: 100,
    dir: sandbox('LOGS'),
    onEvent: (event: ClientEvent) => periods.record(event, clock.monotonicMs()),
  })

  await admin.createTopic({ topic: 'java-stable', queues: 1 })
  const client = { name: 'java-stable', address: options.namesrv, ...request(remoting) } as const
  // A consumer that shared the producer's connection would learn of a fault from the next send.
  await startClient({ ...client, role: 'consumer' })
  stops.push(await startClient({ ...client, role: 'producer' }))
  await progress([remoting])

  const name = 'grpc-balanced'
  await admin.createTopic({ topic: name, queues: 1, messageType: 'FIFO' })
  await admin.createGroup(name)
  await eventually(() => raftmq(['group', 'set', name, 'consumeMessageOrderly=true'], environment))
  // Otherwise the group would start at the end of the queue as of its first receive.
  await eventually(() => raftmq(['group', 'reset', name, '-t', name, '--to-first', '--yes'], environment))
  stops.push(await startClient({ name, address: `${VIRTUAL_IP}:8087`, ...request(grpc) }))
  await progress()
})
stopAtFirstFailure(() => journals(machines))
afterAll(() => {
  admin.close()
  for (const { name, rows } of clients) {
    console.log([name, '| Fault | Send gap (s) | Delivery gap (s) | Failed sends |', ...rows].join('\n'))
  }
})

const seconds = (ms: number): string => (ms / 1_000).toFixed(1)

interface Fault {
  inject(machine: Machine): Promise<unknown>
  heal(machine: Machine): Promise<unknown>
}

const signal = (name: string, unit: string) => (machine: Machine) =>
  machine.shell(`systemctl kill --signal=${name} ${unit}`)
const killed = (unit: string): Fault => ({
  inject: signal('KILL', unit),
  heal: (machine) => machine.shell(`systemctl start ${unit}`),
})
const paused = (unit: string): Fault => ({ inject: signal('STOP', unit), heal: signal('CONT', unit) })
const unplugged: Fault = { inject: (machine) => machine.unplug(), heal: (machine) => machine.plugIn() }

/** The position of the one machine that has the virtual IP. */
const holderPosition = (): Promise<number> =>
  eventually(async () => {
    const holds = await Promise.all(machines.map((machine) => machine.hasVirtualIp()))
    expect(holds.filter(Boolean)).toHaveLength(1)
    return holds.indexOf(true)
  })

/** Injects a fault into the machine that `choose` returns, in several rounds, and adds a row for each client. */
async function measure(title: string, fault: Fault, choose: (round: number) => Promise<Machine>): Promise<void> {
  const results = clients.map((client) => ({ ...client, cells: [] as string[][] }))
  for (let round = 0; round < ROUNDS; round++) {
    const machine = await choose(round)
    await progress()
    for (const { periods } of clients) periods.begin(clock.monotonicMs())
    await fault.inject(machine)
    await progress()
    await fault.heal(machine)
    await machine.waitUntilReady()
    await machine.waitUntilReady('5559/ready')
    await sleep(clock, SETTLE_MS)
    await progress()
    for (const { periods, cells } of results) {
      const { sendGapMs, deliveryGapMs } = periods.gaps(clock.monotonicMs())
      cells.push([seconds(sendGapMs), seconds(deliveryGapMs), String(periods.counts.at(-1)?.failedSends)])
    }
  }
  for (const { rows, cells } of results) {
    const columns = [0, 1, 2].map((column) => cells.map((values) => values[column]).join(', '))
    rows.push(`| ${[title, ...columns].join(' | ')} |`)
  }
}

test.each([
  ['Leader killed', killed(BROKER), { leads: true, holds: true }],
  ['Leader paused', paused(BROKER), { leads: true, holds: true }],
  ["Leader's host unplugged", unplugged, { leads: true, holds: false }],
  ["Leader's host unplugged, which has the address", unplugged, { leads: true, holds: true }],
  ["Follower's host unplugged, which has the address", unplugged, { leads: false, holds: true }],
])('%s', async (title, fault, { leads, holds }) => {
  await measure(title, fault, async () => {
    const holder = await holderPosition()
    const other = (holder + 1) % HOSTS.length
    const leader = leads === holds ? holder : other
    await eventually(() => admin.transferLeader({ broker: 'broker-a', to: `n${leader}` }))
    await sleep(clock, SETTLE_MS)
    return present(machines[holds ? holder : other], 'a machine')
  })
})

test.each([
  ['Proxy killed', killed(PROXY)],
  ['Proxy paused', paused(PROXY)],
])('%s', async (title, fault) => {
  // The producer and the consumer have a connection each, which can lead to different proxies.
  await measure(title, fault, (round) =>
    eventually(async () => {
      const connections = machines.map((machine) => machine.shell("ss -tnH state established 'sport = :8081'"))
      const lists = await Promise.all(connections)
      const used = machines.filter((_, at) => lists[at] !== '')
      return present(used[round % used.length], 'a proxy with a client')
    }),
  )
})

test('nothing was lost or reordered', async () => {
  for (const stop of stops) stop()
  for (const { periods } of clients) {
    await eventually(() => expect(periods.isDrained).toBe(true))
    expect(periods.counts.filter(({ lost, reordered }) => lost + reordered > 0)).toEqual([])
  }
})
