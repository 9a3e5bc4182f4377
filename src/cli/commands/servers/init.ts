import { isIP } from 'node:net'
import { join, relative, resolve } from 'node:path'
import { type Command, InvalidArgumentError, Option } from 'commander'
import { name as brokerName, NODE_ID, parseAddresses } from '../../../broker/foundation/config/options-values.ts'
import { canonicalIp, isDialable, isLoopback, withoutBrackets } from '../../../lib/hosts.ts'
import { matching } from '../../../lib/value-types.ts'
import { CERTIFICATE_DAYS } from '../../../tools/certificates/authority.ts'
import {
  CLIENT_REQUIREMENTS,
  type ClientRequirements,
  requireOfClients,
} from '../../../tools/init/client-requirements.ts'
import { OWN_DIST_DIR } from '../../../local-cluster/node-process.ts'
import { WITHOUT_STABLE_ADDRESS } from '../../../tools/doctor/stock-clients.ts'
import { ADMIN_USER, DEFAULT_DIRECTORY } from '../../../tools/init/admin-files.ts'
import { GROUPS_MAX } from '../../../tools/init/capacity.ts'
import { type ClusterPlan, ConfigDirectory } from '../../../tools/init/config-directory.ts'
import { grpcEndpointOf, type StableAddress, stableSettings } from '../../../tools/init/host-files.ts'
import { INVENTORY_FILE, type Layout } from '../../../tools/init/inventory.ts'
import { defaultReplicas, MEMBERS_MAX, placeGroups } from '../../../tools/init/placement.ts'
import { type Sizing, sizingOf, type SizingRequest } from '../../../tools/init/sizing.ts'
import { argument, directoryArgument, integerArgument, usageError, listArgument } from '../../support/arguments.ts'
import {
  type ClientIo,
  jsonOption,
  pluralize,
  print,
  printJson,
  printStatus,
  processIo,
} from '../../support/client-io.ts'
import { certificateNamesArgument, hostArgument } from '../../support/host-arguments.ts'
import { runnableHints } from '../../support/hints.ts'
import { availableShells, userShell } from '../../../lib/platform.ts'
import { commandText, commandWord } from '../../../lib/command-word.ts'

interface InitFlags extends Omit<ClusterPlan, 'hosts' | 'groups'> {
  readonly hosts?: readonly string[]
  readonly groups: number
  readonly replicas?: number
  readonly cores?: number
  readonly dryRun?: boolean
  readonly tlsNames?: readonly string[]
  readonly virtualIp?: string
  readonly loadBalancer?: string
  readonly sshUser?: string
  readonly update?: boolean
  readonly recover?: boolean
  readonly replaceHost?: string
  readonly addGroup?: string
  readonly addNode?: string
  readonly replace?: string
  readonly id?: string
  readonly require?: ClientRequirements
  readonly out: string
  readonly json?: boolean
}

interface Outcome {
  /** What was written and the next steps. */
  readonly lines: readonly string[]
  /** Added to the JSON output. */
  readonly details: object
}

const nodeIdArgument = argument(matching(NODE_ID, 'a node ID such as n3'))
const userArgument = argument(matching(/^\w[\w.-]{0,63}$/, 'a user name of letters, digits, ".", "_" and "-"'))
/** An addition takes these from the existing files. */
const NEW_CLUSTER_ONLY = ['groups', 'configDir', 'dataDir', 'tls', 'dryRun']
/** These concern every group, so they cannot be part of an addition. */
const WHOLE_CLUSTER_ONLY = ['virtualIp', 'loadBalancer', 'update', 'replaceHost', 'recover']

/** The servers run on other hosts, where the package is installed. */
const RUNS_ON_HOST = /raftmq (?:namesrv|broker) -c /

export function register(program: Command, io: ClientIo = processIo()): void {
  const command: Command = program
    .command('init')
    .description(
      'Write the configuration of a new cluster, with a cluster secret, an administrator, authorization and TLS, and the ' +
        'inventory of the Ansible playbook that deploys it. The nodes of the broker groups are spread evenly over the hosts. ' +
        '--add-group, --add-node, --replace-host, --require and --update change an earlier output directory, using its CA and secret. ' +
        'No host is contacted.',
    )
    .option('--hosts <hosts>', 'comma-separated names or addresses that clients and peers use', hostsArgument)
    .option(
      '--out <dir>',
      'output directory; for a new cluster, it must be new or empty',
      directoryArgument,
      DEFAULT_DIRECTORY,
    )
    .addOption(
      new Option('--virtual-ip <ip>', "an unused address in the hosts' subnet, for fast failover of stock clients")
        .argParser(virtualIpArgument)
        .conflicts('loadBalancer'),
    )
    .option('--load-balancer <host>', 'instead of a virtual IP: the name or address of your TCP balancer', hostArgument)
    .option('--ssh-user <name>', 'the account on the hosts, with sudo (default: what ssh chooses)', userArgument)
    .option(
      '--groups <n>',
      'broker groups; their leaders are spread across the hosts',
      integerArgument(1, GROUPS_MAX),
      1,
    )
    .addOption(
      new Option('--replicas <n>', 'nodes in each group (default: 3, or one on each of the hosts of a single group)')
        .argParser(integerArgument(1, MEMBERS_MAX))
        .conflicts(['addNode', 'require', 'update', 'replaceHost', 'recover']),
    )
    .addOption(
      new Option(
        '--cores <n>',
        'cores of each host: propose a number of groups, say what rate to plan for, and set ioThreads',
      )
        .argParser(integerArgument(1, 1_024))
        .conflicts(['addNode', 'require', 'replaceHost', 'recover']),
    )
    .option('--dry-run', 'show the placement and the rate of a new cluster, and write nothing')
    .option('--config-dir <dir>', 'where the files will be installed on each host', absolutePath, '/etc/raftmq')
    .option('--data-dir <dir>', 'data directory on each host', absolutePath, '/var/lib/raftmq')
    .option('--tls-names <hosts>', 'more names for the certificates, such as a DNS alias', certificateNamesArgument)
    .option('--no-tls', 'do not create certificates or require TLS')
    .addOption(
      new Option('--add-group <name>', 'add a broker group on --hosts, by default on those with the fewest nodes')
        .argParser(argument(brokerName))
        .conflicts([...NEW_CLUSTER_ONLY, ...WHOLE_CLUSTER_ONLY, 'addNode']),
    )
    .addOption(
      new Option('--add-node <group>', 'add a node to this group, on the one host in --hosts').conflicts([
        ...NEW_CLUSTER_ONLY,
        ...WHOLE_CLUSTER_ONLY,
      ]),
    )
    .option('--replace <node>', 'with --add-node: the ID of the member that the node replaces', nodeIdArgument)
    .option('--id <node>', 'with --add-node: the ID of the node (default: the next unused one)', nodeIdArgument)
    .addOption(
      new Option('--require <what>', 'change what the servers of an earlier output directory require of clients')
        .choices(CLIENT_REQUIREMENTS)
        .conflicts([
          ...NEW_CLUSTER_ONLY,
          ...WHOLE_CLUSTER_ONLY,
          'hosts',
          'tlsNames',
          'addGroup',
          'addNode',
          'replace',
          'id',
        ]),
    )
    .addOption(
      new Option('--replace-host <host>', 'move everything on this host to the one in --hosts; replace.yml runs this')
        .argParser(hostArgument)
        .conflicts([...NEW_CLUSTER_ONLY, 'virtualIp', 'loadBalancer', 'update']),
    )
    .addOption(
      new Option(
        '--update',
        'write the inventory again from the files of the hosts, and add --virtual-ip or --load-balancer to them',
      ).conflicts([...NEW_CLUSTER_ONLY, 'hosts', 'tlsNames']),
    )
    .addOption(
      new Option(
        '--recover',
        "write the inventory and the administrator's files for the files of running hosts; recover.yml runs this",
      ).conflicts([...NEW_CLUSTER_ONLY, 'hosts', 'tlsNames', 'virtualIp', 'loadBalancer', 'update', 'replaceHost']),
    )
    .addOption(jsonOption())
    .action(async (flags: InitFlags) => {
      const directory = new ConfigDirectory(flags.out, {
        ...flags,
        stableAddress: stableAddressOf(flags),
        nowMs: io.clock.nowMs(),
      })
      const { lines, details } = await init(directory, flags, command, io)
      if (flags.json === true) await printJson(io, { out: flags.out, files: directory.written, ...details })
      else {
        await print(io, `${lines.map((line) => (RUNS_ON_HOST.test(line) ? line : runnableHints(line))).join('\n')}\n`)
      }
    })
}

function hostsArgument(text: string): readonly string[] {
  const hosts = listArgument(text).map(withoutBrackets)
  const invalid = hosts.find((host) => !isDialable(host) || (hosts.length > 1 && isLoopback(host)))
  if (invalid !== undefined) {
    throw new InvalidArgumentError(
      `${JSON.stringify(invalid)} is not a host name or IP address, without a port, that other hosts can reach. For a local cluster, use "raftmq up".`,
    )
  }
  const distinct = new Set(hosts.map((host) => canonicalIp(host) ?? host.toLowerCase()))
  if (distinct.size < hosts.length) throw new InvalidArgumentError('Each host must appear only once.')
  if (hosts.length > GROUPS_MAX) {
    throw new InvalidArgumentError(`Name at most ${GROUPS_MAX} hosts, and use --add-group for more.`)
  }
  return hosts
}

function virtualIpArgument(text: string): string {
  const host = hostArgument(text)
  if (isIP(host) !== 0 && !isLoopback(host)) return canonicalIp(host) ?? host
  throw new InvalidArgumentError(
    "It must be an unused IP address in the hosts' subnet. For a name, use --load-balancer.",
  )
}

function stableAddressOf({ virtualIp, loadBalancer }: InitFlags): StableAddress | undefined {
  if (virtualIp !== undefined) return { kind: 'virtualIp', host: virtualIp }
  return loadBalancer === undefined ? undefined : { kind: 'loadBalancer', host: loadBalancer }
}

function absolutePath(text: string): string {
  if (!/^(?:\/|[A-Za-z]:[\\/])/.test(text)) throw new InvalidArgumentError('It must be an absolute path.')
  const [unsafe] = /\p{Cc}|\{|\$\w+|(?<=\/)\.\.(?=\/|$)/u.exec(text) ?? []
  if (unsafe !== undefined) {
    throw new InvalidArgumentError(
      `It must not contain ${JSON.stringify(unsafe)}, which Ansible or systemd would interpret.`,
    )
  }
  return text.replace(/[\\/]+$/, '')
}

function init(directory: ConfigDirectory, flags: InitFlags, command: Command, io: ClientIo): Promise<Outcome> {
  const { hosts } = flags
  if (flags.require !== undefined) return Promise.resolve(changeRequirements(flags.out, flags.require))
  const onlyHost = (flag: string): string => {
    const [host] = hosts ?? []
    if (host === undefined || hosts?.length !== 1) usageError(command, `${flag} needs exactly one host in --hosts`)
    return host
  }
  if (flags.addNode !== undefined) return addNode(directory, flags.addNode, onlyHost('--add-node'), flags)
  if ((flags.replace ?? flags.id) !== undefined) usageError(command, '--replace and --id need --add-node')
  if (flags.addGroup !== undefined) return addGroup(directory, flags.addGroup, flags, io)
  if (flags.replaceHost !== undefined) {
    return replaceHost(directory, flags.replaceHost, onlyHost('--replace-host'), flags.out)
  }
  if (flags.recover === true) return Promise.resolve(recover(directory, flags.out))
  if (flags.update === true) return update(directory, flags)
  if (hosts === undefined) usageError(command, "required option '--hosts <hosts>' not specified")
  const groups = placementOf(hosts, flags, command)
  return createCluster(directory, { ...flags, hosts, groups }, io)
}

function placementOf(hosts: readonly string[], flags: InitFlags, command: Command): ClusterPlan['groups'] {
  const { groups, replicas = defaultReplicas(hosts.length, groups) } = flags
  if (replicas > hosts.length) usageError(command, `--replicas ${replicas} needs at least as many hosts in --hosts`)
  if (groups * replicas < hosts.length) {
    usageError(
      command,
      `${pluralize(groups * replicas, 'node')} cannot use ${hosts.length} hosts: pass --groups ${Math.ceil(hosts.length / replicas)} or more, or name fewer hosts`,
    )
  }
  return placeGroups(hosts, groups, replicas)
}

/** Gives the nodes of the written cluster the threads that fit their hosts. */
function fitToHosts(directory: ConfigDirectory, { groups }: Layout, request: SizingRequest): Sizing {
  const sizing = sizingOf(new Map(groups.map(({ name, members }) => [name, members.map(({ host }) => host)])), request)
  directory.setIoThreads(sizing.ioThreads)
  return sizing
}

function changeRequirements(out: string, requirements: ClientRequirements): Outcome {
  const files = requireOfClients(out, requirements)
  const lines = [
    `Changed ${files.length} files in ${out}. Required of clients: ${requirements}.`,
    'Apply them (docs/operations/migration.md#from-an-unsecured-source):',
    `  ${playbook('deploy', out)}`,
  ]
  return { lines, details: { files } }
}

function warnOfSize({ length }: readonly string[], io: ClientIo): void {
  if (length % 2 === 1 && length > 1) return
  printStatus(
    io,
    `warning: this group tolerates ${Math.floor((length - 1) / 2)} failed hosts; use 3, 5 or 7 replicas, each on its own host`,
  )
}

const loadEnvironment = (out: string): string => userShell().source(resolve(out, `admin/env.${userShell().extension}`))

/** The command that runs a playbook of this package, with the shorter spelling of its path. */
function playbook(name: 'deploy' | 'replace', out: string, ...flags: string[]): string {
  const absolute = resolve(OWN_DIST_DIR, `../deploy/ansible/${name}.yml`)
  const nearby = relative('.', absolute)
  const path = nearby.startsWith('..') ? absolute : nearby
  return commandText(['ansible-playbook', '-i', join(out, INVENTORY_FILE), path, ...flags])
}

/** What stock clients will see in a failover, and what the operator must still provide for that. */
function stableAddressLines({ stableAddress, groups }: Layout, out: string): string[] {
  if (stableAddress === undefined) {
    if (groups.every(({ hasStableAddress }) => hasStableAddress)) return []
    return [
      `There is no stable address, so ${WITHOUT_STABLE_ADDRESS}.`,
      `To add one, run "${commandText(['raftmq', 'init', '--update', '--out', out, '--virtual-ip', 'IP'])}", or use --load-balancer without VRRP.`,
    ]
  }
  const rows = groups.map(({ port }) => ({ port, ...stableSettings(stableAddress, port) }))
  if (stableAddress.kind === 'virtualIp') {
    return [
      `Stock clients will be routed to ${rows.map((row) => row.stableAddress).join(', ')}. Allow VRRP between the hosts.`,
      `Give gRPC clients the endpoint ${grpcEndpointOf(stableAddress)}.`,
    ]
  }
  return [
    `Before you deploy, configure ${stableAddress.host} (docs/operations/failover.md#your-own-load-balancer):`,
    ...rows.map(
      ({ port, healthCheckPort }) =>
        `  forward TCP ports ${port} and ${port - 2} to the nodes, and check GET /health on port ${healthCheckPort}`,
    ),
    `  for gRPC clients, forward ${grpcEndpointOf(stableAddress)} to the same port of the hosts, and check GET /ready on port 5559`,
  ]
}

async function update(directory: ConfigDirectory, flags: InitFlags): Promise<Outcome> {
  const { out } = flags
  await directory.applyStableAddress()
  const layout = directory.writeInventory()
  const size = fitToHosts(directory, layout, flags)
  const lines = [
    directory.written.length === 0 ? `${out} is up to date` : `Changed ${directory.written.join(', ')} in ${out}`,
    ...size.lines,
    ...stableAddressLines(layout, out),
    '',
    'Apply it:',
    `  ${playbook('deploy', out)}`,
  ]
  return { lines, details: size.details }
}

async function replaceHost(directory: ConfigDirectory, replaced: string, host: string, out: string): Promise<Outcome> {
  const { namesrvAddr } = await directory.replaceHost(replaced, host)
  directory.writeInventory()
  const lines = [
    `Moved the configuration of ${replaced} to ${host} in ${out}. Apply it:`,
    `  ${playbook('replace', out, '-e', `old=${replaced}`, '-e', `new=${host}`)}`,
    `Then give clients the name servers ${namesrvAddr}`,
  ]
  return { lines, details: { host, namesrvAddr } }
}

/** Writes the administrator's scripts, and returns their variables. */
function writeEnvironment(
  directory: ConfigDirectory,
  out: string,
  { namesrvAddr, tls }: { readonly namesrvAddr: string; readonly tls: boolean },
) {
  const environment = {
    NAMESRV_ADDR: namesrvAddr,
    RAFTMQ_ACCESS_KEY: ADMIN_USER,
    RAFTMQ_SECRET_KEY_FILE: resolve(out, 'admin/password'),
    ...(tls && { RAFTMQ_TLS_CA: resolve(out, 'admin/ca.pem') }),
  }
  for (const shell of availableShells()) {
    directory.write(
      `admin/env.${shell.extension}`,
      shell.environmentScript(Object.entries(environment), resolve(out, 'admin')),
    )
  }
  return environment
}

function recover(directory: ConfigDirectory, out: string): Outcome {
  const cluster = directory.recover()
  const environment = writeEnvironment(directory, out, cluster)
  const { hosts } = directory.writeInventory()
  const lines = [
    `Recovered the configuration of ${hosts.join(', ')} in ${out}`,
    `If the password of the user ${ADMIN_USER} has been changed, write it to ${join(out, 'admin/password')}.`,
    ...(cluster.tls
      ? [
          `No host has the key of the CA. Before you issue a certificate, copy ca*.key from a backup to ${join(out, 'admin')},`,
          'or replace the CA (docs/operations/tls.md#rotate-the-ca).',
        ]
      : []),
    'Add your own variables to the inventory again, and check that the plan is empty:',
    `  ${playbook('deploy', out, '--check')}`,
  ]
  return { lines, details: { environment } }
}

async function createCluster(
  directory: ConfigDirectory,
  plan: Omit<InitFlags, 'groups'> & ClusterPlan,
  io: ClientIo,
): Promise<Outcome> {
  const { hosts, groups, tls, out, dryRun: isDryRun = false } = plan
  const size = sizingOf(groups, plan)
  const placement = Array.from(groups, ([name, members]) => `  ${name}: ${members.join(', ')}`)
  const details = { groups: Object.fromEntries(groups), ...size.details }
  warnOfSize(groups.get('broker-a') ?? [], io)
  if (isDryRun) {
    directory.checkNewCluster(hosts)
    return {
      lines: [`Would write these groups to ${out}:`, ...placement, ...size.lines],
      details: { isDryRun, ...details },
    }
  }
  const { namesrvAddr } = await directory.createCluster(plan)
  directory.setIoThreads(size.ioThreads)
  const environment = writeEnvironment(directory, out, { namesrvAddr, tls })
  const layout = directory.writeInventory()
  const verify = commandText([
    'raftmq',
    'verify',
    '--fault',
    'kill-leader',
    ...(out === DEFAULT_DIRECTORY ? [] : ['--target', `hosts:${out}`]),
    ...(groups.size > 1 ? ['--broker', 'broker-a'] : []),
  ])
  const lines = [
    `Wrote the configuration of ${hosts.join(', ')} to ${out}`,
    ...(groups.size > 1 ? placement : []),
    ...size.lines,
    ...stableAddressLines(layout, out),
    '',
    'Deploy it, and test a failover (or see docs/operations/deployment.md#without-ansible):',
    `  ${playbook('deploy', out)}`,
    `  ${verify}`,
    '',
    'For other commands, load the credentials of the administrator first:',
    `  ${loadEnvironment(out)}`,
    '  raftmq doctor',
    '',
    `Keep ${join(out, 'admin')} private: it has the password of the user "${ADMIN_USER}"${tls ? ' and the key of the CA' : ''}.`,
    ...(tls
      ? [
          `Clients need admin/ca.pem. The host certificates expire in ${CERTIFICATE_DAYS} days; "raftmq cert renew" renews them.`,
        ]
      : []),
  ]
  return { lines, details: { environment, ...details } }
}

const deployStep = (out: string): string[] => [`Deploy it: ${playbook('deploy', out)}`, '', 'Or, without Ansible:']

const copyStep = ({ written }: ConfigDirectory, out: string, configDir: string): string[] => [
  `1. Copy these files to ${configDir} on their hosts, readable only by the account that runs RaftMQ:`,
  ...written
    .filter((path) => path.startsWith('hosts/'))
    .toSorted()
    .map((path) => `     ${join(out, path)}`),
]

const startCommands = (group: string, configDir: string): string[] => [
  `     systemctl enable --now raftmq-broker@${group}`,
  `   Or, under another process manager: raftmq broker -c ${configDir}/${group}.properties`,
]

async function addGroup(directory: ConfigDirectory, group: string, flags: InitFlags, io: ClientIo): Promise<Outcome> {
  const { cluster, ...added } = await directory.addGroup(group, flags.hosts, flags.replicas)
  const { hosts, clientPort, peerPort } = added
  const layout = directory.writeInventory()
  const size = fitToHosts(directory, layout, flags)
  warnOfSize(hosts, io)
  const lines = [
    `Wrote the configuration of ${group} on ${hosts.join(', ')} to ${flags.out}`,
    ...size.lines,
    ...stableAddressLines({ ...layout, groups: layout.groups.filter(({ name }) => name === group) }, flags.out),
    '',
    ...deployStep(flags.out),
    ...copyStep(directory, flags.out, cluster.configDir),
    `2. Open ports ${clientPort} and ${clientPort - 2} to clients and other groups, and ${peerPort} to the members. Start the node on each host:`,
    ...startCommands(group, cluster.configDir),
    '3. Check the cluster from here:',
    `     ${loadEnvironment(flags.out)}`,
    '     raftmq doctor',
    '',
    'The group gets no existing topic. "raftmq doctor" says how to move load to it (docs/operations/scaling.md).',
  ]
  return { lines, details: { broker: group, ...added, ...size.details } }
}

async function addNode(
  directory: ConfigDirectory,
  group: string,
  requested: string,
  flags: InitFlags,
): Promise<Outcome> {
  const { replace, out } = flags
  const { cluster, host, id, peerAddress, replacedHost } = await directory.addNode({
    ...flags,
    brokerName: group,
    host: requested,
  })
  directory.writeInventory()
  const promote =
    replace === undefined
      ? `promote --broker ${group} --id ${id}`
      : `replace --broker ${group} --id ${replace} --with ${id}`
  const hadNamesrv = parseAddresses(cluster.namesrvAddr)?.some((address) => address.host === replacedHost) === true
  const lines = [
    `Wrote the configuration of ${group} ${id} on ${host} to ${out}`,
    '',
    ...(replace === undefined ? deployStep(out) : []),
    ...copyStep(directory, out, cluster.configDir),
    '2. Add the node as a learner, from here:',
    `     ${loadEnvironment(out)}`,
    `     raftmq member add --broker ${group} --id ${id} --address ${commandWord(peerAddress)}`,
    `3. Start it on ${host}:`,
    ...startCommands(group, cluster.configDir),
    '4. Make it a voter, from here. The command waits until the node has caught up:',
    `     raftmq member ${promote}`,
    ...(hadNamesrv
      ? [
          '',
          `${replacedHost} is also a name server. If it is gone, start raftmq-namesrv on ${host} and change namesrvAddr\n` +
            'in the file of every broker (then restart them one at a time), in admin/env.sh and on clients.',
        ]
      : []),
  ]
  return { lines, details: { broker: group, host, id, peerAddress } }
}
