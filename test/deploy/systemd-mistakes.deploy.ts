/** An operator's mistakes, none of which may change a running host, and the way back from a lost directory. */
import { appendFileSync, copyFileSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { copyTree } from '../../testkit/copy-tree.ts'
import { Load } from './load.ts'
import { administrator, config, deploy, initialize, journals, Machine, recover } from './machines.ts'
import { stopAtFirstFailure } from './steps.ts'
import { eventually, raftmq, sandbox } from './tools.ts'

const HOSTS = ['mq0', 'mq1', 'mq2']
const ALL_FLAGS = '-e raftmq_allow_degraded=true -e raftmq_overwrite=true'

let machines: Machine[]
let environment: Record<string, string>
let load: Load

const scratch = (name: string): string => join(sandbox('SCRATCH'), name)

/** The files, the processes and the addresses of each host. */
const states = (): Promise<string[]> =>
  Promise.all(
    machines.map((machine) =>
      machine.shell(`sha256sum /etc/raftmq/* /etc/raftmq-balancer/* /etc/systemd/system/raftmq-* /opt/raftmq/deployed-version
        systemctl show --property=Id,MainPID 'raftmq-*' | sort`),
    ),
  )

async function expectRefusal(reason: string | RegExp, flags: string, directory?: string): Promise<void> {
  const before = await states()
  await expect(deploy(flags, directory)).rejects.toThrow(reason)
  expect(await states()).toEqual(before)
}

function copyOfDirectory(name: string): string {
  copyTree(config(), scratch(name))
  return scratch(name)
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

test('the directory of another cluster is refused, also with --check and with every flag', async () => {
  const out = scratch('foreign')
  await initialize(HOSTS, { stableAddress: '--virtual-ip 10.213.0.101', out })
  for (const flags of ['--check', ALL_FLAGS]) await expectRefusal('belongs to another cluster', flags, out)
})

test('--limit cannot leave out a running host, and neither can the inventory', async () => {
  await expectRefusal('only hosts that are down, but not mq2', `--limit mq0,mq1 ${ALL_FLAGS}`)
  const out = copyOfDirectory('incomplete')
  rmSync(join(out, 'hosts/mq2'), { recursive: true })
  await raftmq(['init', '--update', '--out', out])
  await expectRefusal('has a voter on mq2', ALL_FLAGS, out)
  appendFileSync(join(out, 'admin/env.sh'), 'export RAFTMQ_ACCESS_KEY=unknown\n')
  await expectRefusal('according to dLegerPeers', ALL_FLAGS, out)
})

test('two swapped machines are refused', async () => {
  const inventory = join(copyOfDirectory('swapped'), 'inventory.yml')
  const text = readFileSync(inventory, 'utf8')
  writeFileSync(
    inventory,
    text.replace(/mq([01]): \{\}/g, (_, at) => `mq${at}: { ansible_host: mq${1 - at} }`),
  )
  await expectRefusal('has broker-a n1, which belongs on mq1', ALL_FLAGS, scratch('swapped'))
})

test('ports that the balancers do not lead to are refused', async () => {
  const out = copyOfDirectory('ports')
  appendFileSync(join(out, 'hosts/mq0/broker-a.properties'), 'listenPort=11911\n')
  appendFileSync(join(out, 'hosts/mq1/proxy.env'), 'RAFTMQ_PROXY_GRPC_SERVER_PORT=9081\n')
  // The hosts run in parallel, so either may report first.
  await expectRefusal(/^(?=.*has the port 11911)(?=.*has the port 9081)/s, ALL_FLAGS, out)
})

test("another host's key is refused", async () => {
  const out = copyOfDirectory('keys')
  copyFileSync(config('hosts/mq0/node.key'), join(out, 'hosts/mq1/node.key'))
  await expectRefusal('hosts/mq1 are unusable', ALL_FLAGS, out)
})

test('an inventory that drops the virtual IP is refused while the files advertise it', async () => {
  const inventory = join(copyOfDirectory('edited'), 'inventory.yml')
  writeFileSync(inventory, readFileSync(inventory, 'utf8').replace(/.*raftmq_virtual_ip.*\n/, ''))
  await expectRefusal('no longer has that virtual IP', ALL_FLAGS, scratch('edited'))
})

test('the summary names a mode that the files do not change, and an earlier copy is then refused', async () => {
  const stale = copyOfDirectory('stale')
  await eventually(() => raftmq(['mode', 'set', '--flush', 'async'], environment))
  appendFileSync(config('hosts/mq0/broker-a.properties'), 'flushDiskType=SYNC_FLUSH\n')
  expect(await deploy()).toContain('mode set --flush sync --broker broker-a')
  await raftmq(['mode', 'set', '--flush', 'sync'], environment)
  await expectRefusal('deployed from another copy', ALL_FLAGS, stale)
})

test('a lost directory is rebuilt from the hosts, and can issue certificates again', async () => {
  const before = await states()
  rmSync(config(), { recursive: true })
  await recover(HOSTS)
  expect((await deploy()).match(/changed=\d+/g)).toEqual(HOSTS.map(() => 'changed=0'))
  expect(await states()).toEqual(before)

  await raftmq(['cert', 'rotate-ca', 'trust', '--dir', config()])
  await deploy()
  // The command checks that every server trusts the new CA.
  await eventually(() => raftmq(['cert', 'rotate-ca', 'reissue', '--dir', config()], environment))
  await load.check('systemd, recovered directory')
})
