/** Changes and repairs a running cluster with the playbooks, under load, on machines with systemd and sshd. */
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { present } from '../../src/lib/assert.ts'
import { sleep, systemClock } from '../../src/lib/clock.ts'
import { Load } from './load.ts'
import { administrator, config, deploy, initialize, journals, Machine, replace, VIRTUAL_IP } from './machines.ts'
import { stopAtFirstFailure } from './steps.ts'
import { doctorFindings, eventually, raftmq } from './tools.ts'

const HOSTS = ['mq0', 'mq1', 'mq2']
const BROKER = 'raftmq-broker@broker-a'

let machines: Machine[]
let environment: Record<string, string>
let load: Load

const machineAt = (position: number): Machine => present(machines[position], 'a machine')
const processIds = (): Promise<string[]> => Promise.all(machines.map((machine) => machine.show(BROKER, 'MainPID')))
const findings = (): Promise<string[]> => doctorFindings(environment)
const appendEverywhere = (line: string): void => {
  for (const { name } of machines) appendFileSync(config('hosts', name, 'broker-a.properties'), `${line}\n`)
}

beforeAll(async () => {
  environment = await initialize(HOSTS)
  machines = await Machine.boot(HOSTS)
  load = new Load(administrator(environment))
  await deploy()
  await load.start()
})
stopAtFirstFailure(() => journals(machines))
afterAll(() => load.close())

test('a second run changes nothing, and a renewed certificate restarts nothing', async () => {
  const before = await processIds()
  expect((await deploy()).match(/changed=\d+/g)).toEqual(HOSTS.map(() => 'changed=0'))
  const previous = readFileSync(config('hosts/mq0/node.pem'), 'utf8')
  await raftmq(['cert', 'renew', '--dir', config()])
  await deploy()
  for (const machine of machines) {
    expect(await machine.shell('cat /etc/raftmq/node.pem')).toBe(
      readFileSync(config('hosts', machine.name, 'node.pem'), 'utf8'),
    )
  }
  expect(await processIds()).toEqual(before)
  expect(await machineAt(0).shell('cat /opt/raftmq/replaced/node.pem.*')).toBe(previous)
})

test('the playbook restarts no node of a degraded group, and only one with an invalid setting', async () => {
  const path = config('hosts/mq0/broker-a.properties')
  const valid = readFileSync(path, 'utf8')
  const before = await processIds()
  appendEverywhere('maxMessageSize=5000000')
  await machineAt(2).shell(`systemctl kill --signal=STOP ${BROKER}`)
  await expect(deploy()).rejects.toThrow('Stopped, because broker-a n2')
  expect(await processIds()).toEqual(before)
  await machineAt(2).shell(`systemctl kill --signal=CONT ${BROKER}`)

  appendFileSync(path, 'flushDiskType=SOMETIMES\n')
  await expect(deploy()).rejects.toThrow(/is not ready.*flushDiskType/s)
  expect((await processIds()).slice(1)).toEqual(before.slice(1))
  writeFileSync(path, `${valid}maxMessageSize=5000000\n`)
  await deploy()
  await load.check('systemd, new setting')
})

test('the playbook does not overwrite a change that was made on a host', async () => {
  const path = config('hosts/mq1/broker-a.properties')
  const original = readFileSync(path, 'utf8')
  await machineAt(1).shell('echo "# from the host" >>/etc/raftmq/broker-a.properties')
  appendFileSync(path, '# from the directory\n')
  await expect(deploy()).rejects.toThrow('has changes that were made on this host')
  writeFileSync(path, original)
  await machineAt(1).shell("sed -i '$d' /etc/raftmq/broker-a.properties")
})

test('a lost machine is replaced, and does not take the virtual IP when it returns', async () => {
  const lost = machineAt(2)
  await lost.unplug()
  machines[2] = present((await Machine.boot(['mq3']))[0], 'a machine')
  await replace(lost.name, 'mq3')
  environment['NAMESRV_ADDR'] = 'mq0:9876;mq1:9876;mq3:9876'
  expect(readFileSync(config('admin/env.sh'), 'utf8')).toContain(environment['NAMESRV_ADDR'])
  const { members } = await load.admin.members('broker-a')
  expect(members.map(({ id, role }) => `${id} ${role}`).toSorted()).toEqual(['n0 voter', 'n1 voter', 'n3 voter'])
  await lost.plugIn()
  for (let checks = 0; checks < 40; checks++) {
    expect(await lost.hasVirtualIp()).toBe(false)
    await sleep(systemClock, 500)
  }
  // Repeating the playbook now stops the servers of the old machine, and keeps its data.
  await replace(lost.name, 'mq3')
  expect(await lost.show('raftmq-namesrv', 'ActiveState')).toBe('inactive')
  await lost.shell('ls /var/lib/raftmq/broker-a/*')
  await load.check('systemd, replaced machine')
})

test('a second group is added, with the console', async () => {
  await raftmq(['init', '--out', config(), '--add-group', 'broker-b'])
  const before = await processIds()
  await deploy(`-e '{"raftmq_extra_units": ["raftmq-console"]}'`)
  expect(await processIds()).toEqual(before)
  await machineAt(1).waitUntilReady('5559/ready')
  await machineAt(1).waitUntilReady('8090/healthz')
  await eventually(() => load.sendThrough(`${VIRTUAL_IP}:8080`))
  await eventually(() => load.admin.createTopic({ topic: 'second', queues: 1 }))
})

test('doctor finds nothing, until a node is stopped or configured differently', async () => {
  const machine = machineAt(0)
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
