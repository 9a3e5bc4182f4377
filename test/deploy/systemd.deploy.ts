/** Runs the units under systemd on three machines with the files of `raftmq init`, starting from the previous build. */
import { readFileSync, writeFileSync } from 'node:fs'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { present } from '../../src/lib/assert.ts'
import { codeBlocks } from '../docs/pages.ts'
import { Load } from './load.ts'
import { config, installation, journals, Machine } from './machines.ts'
import { injectOtherFaults, stopAtFirstFailure, verifyFaults } from './steps.ts'
import { doctorFindings, eventually, raftmq, sandbox } from './tools.ts'

const HOSTS = ['mq0', 'mq1', 'mq2']
const BROKER = 'raftmq-broker@broker-a'
const UNITS = ['raftmq-namesrv', BROKER]

let machines: Machine[]
let environment: Record<string, string>
let load: Load

const leader = async (): Promise<Machine> => present(machines[Number((await load.leader()).slice(1))], 'the leader')

/** An upgraded group keeps its feature level until the upgrade is finalized. */
const findings = async (): Promise<string[]> =>
  (await doctorFindings(environment)).filter((finding) => !finding.includes('feature level'))

beforeAll(async () => {
  environment = JSON.parse(await raftmq(['init', '--hosts', HOSTS.join(','), '--out', config(), '--json'])).environment
  machines = await Machine.boot(HOSTS, { previous: sandbox('PREVIOUS') })
  load = new Load({
    namesrv: present(environment['NAMESRV_ADDR'], 'NAMESRV_ADDR'),
    accessKey: 'admin',
    secretKey: readFileSync(config('admin/password'), 'utf8').trim(),
    tls: { ca: readFileSync(config('admin/ca.pem')) },
  })
})
stopAtFirstFailure(() => journals(machines))
afterAll(() => load.close())

test('the previous build forms a secured cluster', async () => {
  for (const machine of machines) {
    await machine.install('previous')
    await machine.configure('*')
    await machine.shell(installation(/^systemctl /))
  }
  for (const machine of machines) await machine.waitUntilReady()
  await load.start()
})

test('a rolling upgrade completes under load', async () => {
  const middle = await leader()
  const [first, last] = machines.filter((machine) => machine !== middle)
  // With the leader in the middle, a leader of each version gets a follower of the other.
  for (const machine of [present(first, 'a machine'), middle, present(last, 'a machine')]) {
    await machine.install('current')
    for (const unit of UNITS) {
      await machine.shell(`systemctl stop ${unit}`)
      expect(await machine.show(unit, 'Result')).toBe('success')
      await machine.shell(`systemctl start ${unit}`)
    }
    await machine.waitUntilReady()
    // Stock clients that have a stale route send to a follower, which forwards.
    for (const host of HOSTS) await eventually(() => load.sendThrough(`${host}:10911`))
    await load.progress()
  }
  await load.check('systemd, rolling upgrade')
})

test('the group recovers from the faults of verify, with the commands of its guide', async () => {
  const [commands = ''] = codeBlocks('docs/operations/fault-testing.md', 'properties')
  const file = config('faults.properties')
  const enter = `sh -c 'nsenter --all --target "$(cat /run/machines/$0)" "$@"' {host}`
  writeFileSync(file, commands.replaceAll('ssh {host} sudo', enter))
  const line = `npx raftmq verify --fault kill-leader --rounds 1 --target commands:${file}`
  await verifyFaults(line, ['kill-leader'], environment)
  await injectOtherFaults(`commands:${file}`, environment)
  await load.check('systemd, faults')
})

test('doctor finds nothing, until a node is stopped or configured differently', async () => {
  const machine = present(machines[0], 'a machine')
  await eventually(async () => expect(await findings()).toEqual([]))
  await machine.shell(`systemctl stop ${BROKER}`)
  await eventually(async () =>
    expect(await findings()).toContainEqual(expect.stringContaining('error: broker-a is missing')),
  )
  // A clock that is one minute ahead.
  await machine.shell(`echo 'const now = Date.now; Date.now = () => now() + 60000' >/usr/local/skew.cjs
    printf 'RAFTMQ_BROKER_FILE_RESERVED_TIME=1\\nNODE_OPTIONS=--require=/usr/local/skew.cjs\\n' >/etc/raftmq/broker-a.env
    systemctl start ${BROKER}`)
  await eventually(() => load.sendThrough(`${machine.name}:10911`))
  await eventually(async () =>
    expect(await findings()).toEqual([
      expect.stringMatching(/^error: the clock of broker-a n0 is at least \d\d\.\d s ahead/),
      expect.stringMatching(/^warning: fileReservedTime differs/),
    ]),
  )
})

test('the proxy and the console start', async () => {
  const machine = present(machines[1], 'a machine')
  await machine.shell('systemctl start raftmq-proxy raftmq-console')
  await machine.waitUntilReady('5559/ready')
  await machine.waitUntilReady('8090/healthz')
  await eventually(() => load.sendThrough(`${machine.name}:8080`))
})
