import { execFileSync } from 'node:child_process'
import { X509Certificate } from 'node:crypto'
import { appendFileSync, existsSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { parse } from 'yaml'
import { register as verify } from '../../src/cli/commands/measure/verify.ts'
import { register } from '../../src/cli/commands/servers/init.ts'
import { loadBrokerConfiguration } from '../../src/process/broker-configuration.ts'
import { brokerSecurityWarnings } from '../../src/process/security-warnings.ts'
import { templateCommands } from '../../src/tools/faults/template.ts'
import { adminEnvironment } from '../../src/tools/init/admin-files.ts'
import { copyTree } from '../../testkit/copy-tree.ts'
import { contentsOf } from '../support/directory-contents.ts'
import { machine } from '../support/machine.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { runWith } from '../support/terminal.ts'

const shell = (script: string): string => execFileSync('sh', ['-c', script], { encoding: 'utf8' })
const init = (out: string, ...args: string[]) => runWith([register])(['init', '--out', out, ...args])

test('writes a secured configuration and a certificate for each host', async () => {
  const out = temporaryDirectory()
  const hosts = ['mq-0.example.com', '10.0.0.2', 'fd00::3']
  expect((await init(out, '--hosts', hosts.join(','), '--groups', '2', '--tls-names', 'lb')).error).toBeUndefined()
  const read = (path: string): string => readFileSync(join(out, path), 'utf8')
  const authority = new X509Certificate(read('admin/ca.pem'))
  for (const [index, host] of hosts.entries()) {
    const configFile = join(out, 'hosts', host, 'broker-b.properties')
    const { options, warnings } = await loadBrokerConfiguration({ configFile }, machine)
    expect([...warnings, ...brokerSecurityWarnings(options, true)]).toEqual([])
    expect(options).toMatchObject({
      nodeId: `n${index}`,
      advertised: { host, port: 10_921 },
      authorizationEnabled: true,
      metricsPromExporterToken: read('admin/metrics-token').trim(),
      initAuthenticationUser: { username: 'admin', password: read('admin/password').trim() },
    })
    const certificate = new X509Certificate(read(`hosts/${host}/node.pem`))
    expect(certificate.verify(authority.publicKey)).toBe(true)
    expect(index === 0 ? certificate.checkHost(host) : certificate.checkIP(host)).toBe(host)
    expect(certificate.checkHost('lb')).toBe('lb')
    expect(existsSync(join(out, 'hosts', host, 'ca.key'))).toBe(false)
    expect(statSync(configFile).mode & 0o777).toBe(0o600)
  }
})

test.skipIf(process.platform === 'win32')('directories stay text in every file', async () => {
  const directory = String.raw`/srv/my "mq" # 100% it's\n中;$`
  const out = join(temporaryDirectory(), directory.slice('/srv/'.length))
  expect((await init(out, '--hosts', 'a', '--config-dir', directory, '--data-dir', directory)).error).toBeUndefined()
  // An addition reads the directories back from the files.
  expect((await init(out, '--add-group', 'more', '--hosts', 'b')).error).toBeUndefined()
  const read = (path: string): string => readFileSync(join(out, path), 'utf8')
  const { options } = await loadBrokerConfiguration({ configFile: join(out, 'hosts/b/more.properties') }, machine)
  expect([options.storePathRootDir, options.clusterSecretFile]).toEqual([
    `${directory}/more`,
    `${directory}/cluster.secret`,
  ])
  expect(parse(read('inventory.yml')).raftmq.vars.raftmq_config_dir).toBe(directory)
  expect(shell(`${read('hosts/b/proxy.env')}printf %s "$RAFTMQ_TLS_CA" "$RAFTMQ_PROXY_TLS_SERVER_KEY_PATH"`)).toBe(
    `${directory}/ca.pem${directory}/node.key`,
  )
  expect(shell(`${read('admin/env.sh')}printf %s "$RAFTMQ_TLS_CA"`)).toBe(join(out, 'admin/ca.pem'))
  const commands = templateCommands(read('faults.properties').replaceAll(/^#(?=(?:un)?stall)/gm, ''), 'faults')
  const { heal } = await commands('stall', { broker: 'more', address: 'b:1', id: 'n0', pid: null })
  expect(shell(`sudo() { printf %s "$4"; }; ${heal[0]?.at(-1)}`)).toBe(directory)
})

test.each(['/srv/$HOME', '/srv/{{ x }}', '/srv/a\nb', '/srv/../etc'])('refuses the directory %j', async (directory) => {
  const { error } = await init(temporaryDirectory(), '--hosts', 'a', '--config-dir', directory)
  expect(error).toContain('which Ansible or systemd would interpret')
})

test('never overwrites a configuration', async () => {
  const out = temporaryDirectory()
  await init(out, '--hosts', 'a,b,c', '--no-tls')
  const password = readFileSync(join(out, 'admin/password'))
  expect((await init(out, '--hosts', 'd,e,f', '--no-tls')).error).toContain('is not empty')
  expect(readFileSync(join(out, 'admin/password'))).toEqual(password)
})

test.each(['a,A,b', 'a,,b', 'a:10911,b,c', '../a,b,c', '0.0.0.0', 'localhost,b,c'])(
  'rejects --hosts %s',
  async (hosts) => {
    expect((await init(temporaryDirectory(), '--hosts', hosts)).error).toContain('is invalid')
  },
)

function hostFilesOf(out: string) {
  const { 'inventory.yml': _derived, ...files } = contentsOf(out)
  return files
}

const inventoryOf = (out: string) => parse(readFileSync(join(out, 'inventory.yml'), 'utf8'), { version: '1.1' }).raftmq

async function optionsOf(out: string, host: string, group: string) {
  const configFile = join(out, 'hosts', host, `${group}.properties`)
  const { options, warnings } = await loadBrokerConfiguration({ configFile }, machine)
  expect([...warnings, ...brokerSecurityWarnings(options, true)]).toEqual([])
  return options
}

test('adds a group with the CA, secret and settings of the cluster, and changes no file', async () => {
  const out = temporaryDirectory()
  await init(out, '--hosts', 'a,b,c', '--tls-names', 'lb', '--data-dir', '/data', '--config-dir', '/conf')
  appendFileSync(join(out, 'hosts/a/broker-a.properties'), 'brokerClusterName=Shop\nstableAddress=lb:1\n')
  const before = hostFilesOf(out)
  const { error, out: text } = await init(out, '--add-group', 'alpha', '--hosts', 'B,c,d')
  expect(error).toBeUndefined()
  expect(text).toContain('systemctl enable --now raftmq-broker@alpha')
  const after = contentsOf(out)
  expect(after).toMatchObject(before)
  expect(after['hosts/d/cluster.secret']).toBe(before['hosts/a/cluster.secret'])
  const certificate = new X509Certificate(after['hosts/d/node.pem'] ?? '')
  expect(certificate.verify(new X509Certificate(before['admin/ca.pem'] ?? '').publicKey)).toBe(true)
  expect(certificate.subjectAltName).toBe('DNS:d, DNS:lb, DNS:localhost, IP Address:127.0.0.1')
  const { namesrvAddr, initAuthenticationUser } = await optionsOf(out, 'a', 'broker-a')
  expect(await optionsOf(out, 'b', 'alpha')).toMatchObject({
    brokerClusterName: 'Shop',
    metadataBrokerName: 'broker-a',
    namesrvAddr,
    initAuthenticationUser,
    advertised: { host: 'b', port: 10_921 },
    stableAddress: undefined,
    'tls.server.certPath': '/conf/node.pem',
  })
  expect(after['hosts/b/alpha.properties']).toContain('=/data/alpha')
  await init(out, '--add-group', 'beta')
  expect(await optionsOf(out, 'd', 'beta')).toMatchObject({ nodeId: 'n2', listenPort: 10_931 })
})

/** The hosts of each group in the inventory, such as `abc`. */
const placementOf = (out: string): string[] =>
  inventoryOf(out).vars.raftmq_groups.map(({ members }: { members: { host: string }[] }) =>
    members.map(({ host }) => host).join(''),
  )

test.each([
  ['--hosts a,b,c,d,e --groups 5', 'abc ade bcd abe cde'],
  ['--hosts a,b,c,d,e --groups 2 --replicas 5', 'abcde abcde'],
  ['--hosts a,b,c,d,e', 'abcde'],
  ['--hosts a --groups 2', 'a a'],
  ['--hosts a,b,c,d,e,f,g,h,i --groups 3', 'abc def ghi'],
])('%s places the groups on %s', async (flags, expected) => {
  const out = temporaryDirectory()
  expect((await init(out, ...flags.split(' '))).error).toBeUndefined()
  expect(placementOf(out)).toEqual(expected.split(' '))
  const hosts = [...new Set(expected.match(/\w/g))].toSorted()
  expect(Object.keys(inventoryOf(out).hosts)).toEqual(hosts)
  expect(inventoryOf(out).vars.raftmq_name_servers).toEqual(hosts.slice(0, 7))
  const { peers } = await optionsOf(out, 'a', 'broker-a')
  expect(peers.map(({ host }) => host).join('')).toBe(expected.split(' ')[0])
})

test.each([
  ['--hosts a,b,c --replicas 5', 'needs at least as many hosts'],
  ['--hosts a,b,c,d,e --replicas 3', '3 nodes cannot use 5 hosts: pass --groups 2 or more'],
  ['--hosts a,b,c,d,e,f,g,h', 'pass --groups 3 or more'],
  ['--hosts a,b,c --cores 0', 'is invalid'],
])('refuses %s, and writes nothing', async (flags, message) => {
  const out = temporaryDirectory()
  expect((await init(out, ...flags.split(' '))).error).toContain(message)
  expect(contentsOf(out)).toEqual({})
})

test('added groups go to the emptiest hosts, and a host with some of the groups can be replaced', async () => {
  const out = temporaryDirectory()
  const { out: text } = await init(out, '--hosts', 'a,b,c,d,e', '--groups', '2', '--no-tls')
  expect(text).toContain('broker-b: a, d, e')
  expect(text).toMatch(/verify --fault kill-leader .*--broker broker-a/)
  await init(out, '--add-group', 'third')
  await init(out, '--add-group', 'fourth', '--hosts', 'a,b,e,f,g', '--replicas', '3')
  expect(placementOf(out)).toEqual(['abc', 'ade', 'bcd', 'efg'])
  expect((await init(out, '--add-group', 'x', '--hosts', 'a', '--replicas', '3')).error).toContain('name more')
  expect((await init(out, '--replace-host', 'd', '--hosts', 'h')).error).toBeUndefined()
  expect(placementOf(out)).toEqual(['abc', 'aeh', 'bch', 'efg'])
})

test('an added group has five replicas only if they were asked for', async () => {
  const single = temporaryDirectory()
  const several = temporaryDirectory()
  const { out: text } = await init(single, '--hosts', 'a,b,c,d,e', '--cores', '8', '--no-tls')
  expect(text).toContain('20 groups would use all cores')
  await init(several, '--hosts', 'a,b,c,d,e', '--groups', '2', '--replicas', '5', '--no-tls')
  for (const out of [single, several]) await init(out, '--add-group', 'more')
  expect([single, several].map((out) => placementOf(out).at(-1))).toEqual(['abc', 'abcde'])
})

test.each(['a,b,c', 'a,b,c,d,e'])(
  'the groups that --cores proposes for %s have the rate that it names',
  async (hosts) => {
    const out = temporaryDirectory()
    const plan = (...flags: string[]) => init(out, '--hosts', hosts, '--cores', '8', '--no-tls', ...flags)
    const [, rate, groups = ''] =
      /all cores, for ([\d,]+) .*pass --groups (\d+)/.exec((await plan('--dry-run')).out) ?? []
    expect(contentsOf(out)).toEqual({})
    const { out: text } = await plan('--groups', groups)
    expect(text).toContain(`With ${groups} groups, plan for ${rate} messages/s`)
    expect(text).not.toContain('would use all cores')
    expect(contentsOf(out)['hosts/a/broker-a.properties']).toContain(/ioThreads=\d/.exec(text)?.[0] ?? 'no ioThreads')
    expect((await init(out, '--update', '--cores', '8')).out).toContain(`plan for ${rate} messages/s`)
    expect((await plan('--dry-run')).error).toContain('is not empty')
  },
)

test('--cores gives the nodes that share a host fewer threads, also when a group is added', async () => {
  const out = temporaryDirectory()
  const threadsOf = async (host: string, group: string) => (await optionsOf(out, host, group)).ioThreads
  await init(out, '--hosts', 'a,b,c', '--cores', '4')
  await init(out, '--add-group', 'apart', '--hosts', 'd,e,f', '--cores', '4')
  expect(await threadsOf('a', 'broker-a')).toBeUndefined()
  expect((await init(out, '--add-group', 'second', '--hosts', 'a,b,c')).out).toMatch(/init --update .* --cores N/)
  await init(out, '--update', '--cores', '64')
  expect([await threadsOf('a', 'broker-a'), await threadsOf('c', 'second')]).toEqual([4, 4])
  await init(out, '--add-group', 'third', '--hosts', 'a,b,c', '--cores', '2')
  expect([await threadsOf('a', 'broker-a'), await threadsOf('c', 'third')]).toEqual([0, 0])
  expect(await threadsOf('d', 'apart')).toBeUndefined()
})

test('adds and replaces nodes under ids that were never used', async () => {
  const out = temporaryDirectory()
  await init(out, '--hosts', 'a,b,c', '--groups', '2')
  appendFileSync(
    join(out, 'hosts/a/broker-b.properties'),
    'stableAddress=lb:1\nfileReservedTime=5\nbindAddress=10.0.0.1\n',
  )
  const before = hostFilesOf(out)
  const replaced = await init(out, '--add-node', 'broker-b', '--hosts', 'd', '--replace', 'n2')
  expect(replaced.out).toContain('raftmq member add --broker broker-b --id n3 --address d:40921')
  expect(replaced.out).toContain('raftmq member replace --broker broker-b --id n2 --with n3')
  expect(await optionsOf(out, 'd', 'broker-b')).toMatchObject({
    nodeId: 'n3',
    fileReservedTime: 5,
    bindAddress: '0.0.0.0',
  })
  expect(new X509Certificate(readFileSync(join(out, 'hosts/d/node.pem'))).checkHost('lb')).toBe('lb')
  await init(out, '--add-node', 'broker-b', '--hosts', 'e')
  const { peers } = await optionsOf(out, 'e', 'broker-b')
  expect(peers.map(({ id, host }) => `${id} ${host}`)).toEqual(['n0 a', 'n1 b', 'n3 d', 'n4 e'])
  expect(contentsOf(out)).toMatchObject(before)
})

test('refuses an addition that does not fit, and writes nothing', async () => {
  const out = temporaryDirectory()
  expect((await init(out, '--add-group', 'x')).error).toContain('is not an output directory')
  await init(out, '--hosts', 'a,b,c')
  const before = contentsOf(out)
  for (const [args, message] of [
    ['--add-group Broker-A', 'is already used'],
    ['--add-group ../x', 'is invalid'],
    ['--add-group x --no-tls', 'cannot be used with'],
    ['--add-group x --hosts d,e,a --tls-names lb', '--host a --add-names lb'],
    ['--add-group x --virtual-ip 10.0.0.9', 'cannot be used with'],
    ['--update --virtual-ip lb', 'use --load-balancer'],
    ['--update --load-balancer b', 'both a host and the stable address'],
    ['--replace-host x --hosts d', 'x is not a host of this cluster'],
    ['--replace-host a --hosts b', 'exists'],
    ['--replace-host a --hosts a', 'keeps its address'],
    ['--add-group x --replace n1', 'need --add-node'],
    ['--add-node broker-z --hosts d', 'has no group broker-z'],
    ['--add-node broker-a --hosts d,e', 'exactly one host'],
    ['--add-node broker-a --hosts a', 'start it with an empty data directory'],
    ['--add-node broker-a --hosts d --replace n7', 'is not a member'],
    ['--add-node broker-a --hosts d --id n1', 'cannot be reused'],
  ] as const) {
    expect((await init(out, ...args.split(' '))).error).toContain(message)
  }
  expect(contentsOf(out)).toEqual(before)
})

test('--require changes what every server requires of clients, and keeps TLS between the servers', async () => {
  const out = temporaryDirectory()
  await init(out, '--hosts', 'a,b,c', '--groups', '2')
  appendFileSync(join(out, 'hosts/b/broker-b.properties'), '# An edit\nfileReservedTime=100\n')
  const configFile = join(out, 'hosts/b/broker-b.properties')
  for (const [requirements, isAuthenticated, mode] of [
    ['none', false, 'permissive'],
    ['credentials', true, 'permissive'],
    ['tls', false, 'enforcing'],
    ['credentials,tls', true, 'enforcing'],
  ] as const) {
    expect((await init(out, '--require', requirements)).error).toBeUndefined()
    const { options, warnings } = await loadBrokerConfiguration({ configFile }, machine)
    expect(warnings).toEqual([])
    expect(options).toMatchObject({
      authenticationEnabled: isAuthenticated,
      authorizationEnabled: isAuthenticated,
      'tls.server.mode': mode,
      'tls.enable': true,
      fileReservedTime: 100,
    })
    const files = contentsOf(out)
    expect(files['hosts/c/namesrv.properties']).toContain(`tls.server.mode=${mode}\n`)
    expect(files['hosts/c/proxy.env']).toContain(`RAFTMQ_PROXY_TLS_SERVER_MODE=${mode}\n`)
    expect(files['hosts/c/proxy.env']).toContain(`RAFTMQ_PROXY_AUTHENTICATION_ENABLED=${isAuthenticated}\n`)
  }
  expect((await init(out, '--require', 'credentials,tls')).out).toContain('Changed 0 files')
})

test('--require refuses TLS without certificates, and a directory of another kind', async () => {
  const out = temporaryDirectory()
  expect((await init(out, '--require', 'none')).error).toContain('is not an output directory')
  await init(out, '--hosts', 'a,b,c', '--no-tls')
  const before = contentsOf(out)
  expect((await init(out, '--require', 'tls')).error).toContain('has no certificate')
  expect(contentsOf(out)).toEqual(before)
})

test('writes the inventory and the fault commands, and says what stock clients will see', async () => {
  const out = temporaryDirectory()
  const { out: text } = await init(out, '--hosts', 'no,b,c', '--ssh-user', 'deployer')
  expect(text).toContain('stock Java clients will stop for up to 30 s')
  expect(existsSync(/ansible-playbook -i \S+ (\S+)/.exec(text)?.[1] ?? '')).toBe(true)
  expect(inventoryOf(out)).toMatchObject({
    hosts: { no: {}, b: {}, c: {} },
    vars: { ansible_user: 'deployer', raftmq_name_servers: ['no', 'b', 'c'] },
  })
  expect(adminEnvironment(out)).toMatchObject({ NAMESRV_ADDR: 'no:9876;b:9876;c:9876', RAFTMQ_ACCESS_KEY: 'admin' })
  const commands = templateCommands(readFileSync(join(out, 'faults.properties'), 'utf8'), 'faults.properties')
  const node = { broker: 'broker-a', id: 'n1', address: 'b:10911', pid: 1 }
  expect((await commands('kill', node)).inject.flat().join(' ')).toMatch(
    /^ssh .*deployer@b .*KILL raftmq-broker@broker-a$/,
  )
  expect((await commands('isolate', node)).inject.flat().join(' ')).toContain('$((10911 + 30000))')
})

test.each([
  ['--virtual-ip', '10.0.0.9', 6],
  ['--load-balancer', 'lb', 0],
])('%s reaches the certificates and every group, whenever it is added', async (flag, host, portStep) => {
  const out = temporaryDirectory()
  await init(out, '--hosts', 'a,b,c')
  const inventory = join(out, 'inventory.yml')
  writeFileSync(inventory, readFileSync(inventory, 'utf8').replace('b: {}', 'b: { ansible_port: 2222 }'))
  expect((await init(out, '--update', flag, host)).out).not.toContain('30 s')
  await init(out, '--add-group', 'broker-b', '--hosts', 'b,c,d')
  for (const [name, group, port] of [
    ['a', 'broker-a', 10_911],
    ['d', 'broker-b', 10_921],
  ] as const) {
    const stableAddress = { host, port: port + portStep }
    expect(await optionsOf(out, name, group)).toMatchObject({ stableAddress, healthCheckPort: port + 3 })
    expect(new X509Certificate(readFileSync(join(out, 'hosts', name, 'node.pem'))).subjectAltName).toContain(host)
  }
  expect(inventoryOf(out).hosts).toEqual({ a: {}, b: { ansible_port: 2222 }, c: {}, d: {} })
  expect((await init(out, '--update')).out).toContain('is up to date')
})

test('moves every node and the name server of a replaced host, and can be repeated', async () => {
  const out = temporaryDirectory()
  await init(out, '--hosts', '10.0.0.1,10.0.0.11,10.0.0.3', '--groups', '2', '--virtual-ip', '10.0.0.9')
  appendFileSync(join(out, 'hosts/10.0.0.1/namesrv.properties'), 'orderMessageEnable=true\n')
  const replace = () => init(out, '--replace-host', '10.0.0.1', '--hosts', '10.0.0.4')
  expect((await replace()).error).toBeUndefined()
  const after = contentsOf(out)
  const current = Object.entries(after).filter(([path]) => !path.startsWith('admin/retired/'))
  expect(current.filter((entry) => /10\.0\.0\.1\b/.test(entry.join())).map(([path]) => path)).toEqual([])
  expect(after['hosts/10.0.0.4/namesrv.properties']).toContain('orderMessageEnable=true')
  expect(adminEnvironment(out).NAMESRV_ADDR).toBe('10.0.0.4:9876;10.0.0.11:9876;10.0.0.3:9876')
  for (const group of ['broker-a', 'broker-b']) {
    expect((await optionsOf(out, '10.0.0.3', group)).peers.map(({ id }) => id)).toEqual(['n1', 'n2', 'n3'])
  }
  expect((await replace()).error).toBeUndefined()
  expect(contentsOf(out)).toEqual(after)
})

/** A directory that has only the files of the hosts of `out`. */
function copyOfHosts(out: string): string {
  const copy = temporaryDirectory()
  copyTree(join(out, 'hosts'), join(copy, 'hosts'))
  return copy
}

test.each(['--virtual-ip 10.0.0.9', '--load-balancer lb', '--no-tls'])(
  '--recover rebuilds a directory with %s from the files of its hosts',
  async (flags) => {
    const out = temporaryDirectory()
    await init(out, '--hosts', 'a,b,c', '--groups', '2', ...flags.split(' '))
    const copy = copyOfHosts(out)
    expect((await init(copy, '--recover')).error).toBeUndefined()
    const { 'admin/ca.key': _key, ...expected } = contentsOf(out)
    expect(JSON.parse(JSON.stringify(contentsOf(copy)).replaceAll(copy, out))).toEqual(expected)
    expect((await init(copy, '--recover')).error).toContain('use --update')
  },
)

test('a host that was down during --recover can be replaced', async () => {
  const out = temporaryDirectory()
  await init(out, '--hosts', 'a,b,c', '--no-tls')
  const copy = copyOfHosts(out)
  rmSync(join(copy, 'hosts/c'), { recursive: true })
  await init(copy, '--recover')
  expect(contentsOf(copy)['inventory.yml']).toMatch(/absent_hosts:\s+- c/)
  for (const directory of [out, copy, copy]) {
    expect((await init(directory, '--replace-host', 'c', '--hosts', 'd')).error).toBeUndefined()
  }
  for (const name of ['inventory.yml', 'hosts/a/broker-a.properties', 'hosts/d/broker-a.properties']) {
    expect(contentsOf(copy)[name]).toEqual(contentsOf(out)[name])
  }
})

test('--recover refuses the hosts of two clusters, and a host under another name', async () => {
  const out = temporaryDirectory()
  await init(out, '--hosts', 'a,b,c', '--no-tls')
  const mixed = copyOfHosts(out)
  writeFileSync(join(mixed, 'hosts/c/cluster.secret'), 'the secret of another cluster\n')
  expect((await init(mixed, '--recover')).error).toContain('different cluster secrets')
  const renamed = copyOfHosts(out)
  copyTree(join(out, 'hosts/c'), join(renamed, 'hosts/10.0.0.3'))
  expect((await init(renamed, '--recover')).error).toContain('name it as c')
})

const killLeader = (...flags: string[]) => runWith([verify])(['verify', '--fault', 'kill-leader', ...flags])

test('verify does not inject faults into the hosts of the working directory on --yes alone', async () => {
  const previous = process.cwd()
  process.chdir(temporaryDirectory())
  onTestFinished(() => process.chdir(previous))
  await init('raftmq-config', '--hosts', 'a,b,c', '--no-tls')
  expect((await killLeader('--yes')).error).toContain('add --target hosts')
  expect((await killLeader('--target', 'hosts:elsewhere')).error).toContain('name the directory of "raftmq init"')
})
