/**
 * Deploys, upgrades and rolls back a secured cluster with the playbook, under load, on machines with systemd and sshd.
 */
import { readFileSync } from 'node:fs'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { present } from '../../src/lib/assert.ts'
import { commandsOf } from '../docs/pages.ts'
import { Application } from './applications.ts'
import { Load } from './load.ts'
import { addVirtualIp, administrator, config, deploy, initialize, journals, Machine, VIRTUAL_IP } from './machines.ts'
import { injectOtherFaults, stopAtFirstFailure, verifyFaults } from './steps.ts'
import { doctorFindings, eventually, raftmq, sandbox, shell } from './tools.ts'

const HOSTS = ['mq0', 'mq1', 'mq2']
const PREVIOUS = `-e raftmq_package=${sandbox('PREVIOUS')}`

let machines: Machine[]
let environment: Record<string, string>
let load: Load
let java: Application
let previousLevels: string[]

const machineAt = (position: number): Machine => present(machines[position], 'a machine')
const findings = (): Promise<string[]> => doctorFindings(environment)

async function levels(): Promise<string[]> {
  const { nodes } = JSON.parse(await eventually(() => raftmq(['status', '--json'], environment)))
  return nodes.map((node: Record<string, number>) => `${node['featureLevel']} of ${node['supportedFeatureLevel']}`)
}

const checkJava = (title: string): Promise<void> => java.expectNoFailedSends(`systemd, ${title}`)

beforeAll(async () => {
  environment = await initialize(HOSTS, { stableAddress: '', release: sandbox('PREVIOUS') })
  machines = await Machine.boot(HOSTS)
  // One machine lacks Node.js, and gets the one that runs this test from a mirror.
  await machineAt(2).shell('rm /usr/local/bin/node')
  const name = `node-${process.version}-linux-${process.arch}`
  await shell(`mkdir -p ${sandbox('SCRATCH')}/node/${process.version}/${name}/bin && cd ${sandbox('SCRATCH')}/node/${process.version}
    cp ${process.execPath} ${name}/bin && tar -c ${name} | gzip -1 >${name}.tar.gz && sha256sum *.gz >SHASUMS256.txt`)
  const access = administrator(environment)
  load = new Load(access)
  java = new Application({
    client: 'java',
    topic: 'stock',
    access,
    grpcEndpoint: '',
    directory: sandbox('LOGS'),
  })
})
stopAtFirstFailure(() => journals(machines))
afterAll(() => Promise.all([load.close(), java.close()]))

test('a host that fails its checks stops the playbook before it changes any', async () => {
  await machineAt(1).shell('systemd-run --unit=squatter python3 -m http.server 10911')
  await eventually(() => machineAt(1).shell('ss -ltn | grep :10911'))
  await expect(deploy()).rejects.toThrow('Another program listens on port 10911')
  await machineAt(0).shell('test ! -e /opt/raftmq')
  await machineAt(1).shell('systemctl stop squatter')
})

test('the playbook deploys the previous release without a network, and prints no secret', async () => {
  const output = await deploy(`${PREVIOUS} --diff -vv`)
  for (const path of ['admin/password', 'hosts/mq0/cluster.secret']) {
    expect(output).not.toContain(readFileSync(config(path), 'utf8').trim())
  }
  expect(output).not.toContain('PRIVATE KEY')
  await load.start()
  await raftmq(['topic', 'create', 'stock', '--queues', '4'], environment)
  await java.start()
  await checkJava('previous release')
  expect(await findings()).toContainEqual(expect.stringContaining('there is no stable address for broker-a'))
})

test('it adds a virtual IP once that is unused, and upgrades under load', async () => {
  await shell(`ip address add ${VIRTUAL_IP}/32 dev site`)
  await expect(addVirtualIp()).rejects.toThrow('is in use by')
  await shell(`ip address del ${VIRTUAL_IP}/32 dev site`)
  previousLevels = await levels()
  await addVirtualIp()
  expect(await levels()).not.toEqual(previousLevels)
  await load.sendThrough(`${VIRTUAL_IP}:10917`)
  await checkJava('first upgrade')
})

test('it rolls back and upgrades again under load', async () => {
  for (const flags of [PREVIOUS, '']) {
    await deploy(flags)
    if (flags === PREVIOUS) expect(await levels()).toEqual(previousLevels)
    // Stock clients that have a stale route send to a follower, which forwards.
    for (const host of HOSTS) await eventually(() => load.sendThrough(`${host}:10911`))
    const step = flags === PREVIOUS ? 'rollback' : 'upgrade'
    await load.check(`systemd, ${step}`)
    await checkJava(step)
  }
  await raftmq(['upgrade', 'finalize', '--yes'], environment)
  await eventually(async () => expect(await findings()).toEqual([]))
  await checkJava('finalization')
  console.log(`systemd, all upgrades: ${await java.verify(administrator(environment))}`)
  await java.close()
})

test('the group recovers from the faults of verify, with the commands of init', async () => {
  const target = `hosts:${config()}`
  const line = commandsOf('deploy-a-group.md', 'Test a failover').join().replace('hosts', target)
  await verifyFaults(`${line} --rounds 3 --fault kill-leader,isolate-leader,kill-lagging`, [
    'kill-leader',
    'isolate-leader',
    'kill-lagging',
  ])
  await injectOtherFaults(target)
  await load.check('systemd, faults')
})
