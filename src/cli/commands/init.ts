import { existsSync, readdirSync, writeFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { type Command, InvalidArgumentError } from 'commander'
import { makeDirectory, syncDirectory } from '../../lib/directories.ts'
import { canonicalIp, isDialable, isLoopback } from '../../lib/hosts.ts'
import { PRIVATE_FILE } from '../../lib/private-files.ts'
import {
  ADMIN_USER,
  generateFiles,
  groupNames,
  type InitPlan,
  namesrvAddr,
  NODE_CERTIFICATE_DAYS,
} from '../../tools/init/host-files.ts'
import { directoryArgument, integerArgument } from '../support/arguments.ts'
import { type ClientIo, jsonOption, print, printJson, printStatus, processIo } from '../support/client-io.ts'

interface InitFlags extends Omit<InitPlan, 'nowMs'> {
  readonly out: string
  readonly json?: boolean
}

const HOSTS_MAX = 7

export function register(program: Command, io: ClientIo = processIo()): void {
  program
    .command('init')
    .description(
      'Write the configuration of a new cluster, with a cluster secret, an administrator, authorization and TLS. Each host runs a ' +
        'name server and one node of every broker group. No host is contacted and no file is overwritten.',
    )
    .requiredOption('--hosts <hosts>', 'comma-separated names or addresses that clients and peers use', hostsArgument)
    .option('--out <dir>', 'new or empty output directory', directoryArgument, 'raftmq-config')
    .option('--groups <n>', 'broker groups; their leaders are spread across the hosts', integerArgument(1, 26), 1)
    .option('--config-dir <dir>', 'where the files will be installed on each host', absolutePath, '/etc/raftmq')
    .option('--data-dir <dir>', 'data directory on each host', absolutePath, '/var/lib/raftmq')
    .option('--tls-names <hosts>', 'more names for the certificates, such as a load balancer', hostsArgument)
    .option('--no-tls', 'do not create certificates or require TLS')
    .addOption(jsonOption())
    .action((flags: InitFlags) => init(flags, io))
}

function hostsArgument(text: string): readonly string[] {
  const hosts = text.split(',').map((host) => host.trim().replace(/^\[(.*)\]$/, '$1'))
  const invalid = hosts.find((host) => !isDialable(host) || (hosts.length > 1 && isLoopback(host)))
  if (invalid !== undefined) {
    throw new InvalidArgumentError(
      `${JSON.stringify(invalid)} is not a host name or IP address, without a port, that other hosts can reach. For a local cluster, use "raftmq up".`,
    )
  }
  const distinct = new Set(hosts.map((host) => canonicalIp(host) ?? host.toLowerCase()))
  if (distinct.size < hosts.length) throw new InvalidArgumentError('Each host must appear only once.')
  if (hosts.length > HOSTS_MAX) throw new InvalidArgumentError(`A group has at most ${HOSTS_MAX} members.`)
  return hosts
}

function absolutePath(text: string): string {
  if (!/^(?:\/|[A-Za-z]:[\\/])/.test(text)) throw new InvalidArgumentError('It must be an absolute path.')
  return text.replace(/[\\/]+$/, '')
}

const shellWord = (text: string): string => (/^[\w./:@=-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`)

async function init({ out, json = false, ...plan }: InitFlags, io: ClientIo): Promise<void> {
  const { hosts, configDir, tls } = plan
  if (existsSync(out) && readdirSync(out).length > 0) {
    throw new Error(`${out} is not empty and may hold the secrets of a running cluster: choose another --out`)
  }
  const variables = {
    NAMESRV_ADDR: namesrvAddr(hosts),
    RAFTMQ_ACCESS_KEY: ADMIN_USER,
    RAFTMQ_SECRET_KEY_FILE: resolve(out, 'admin/password'),
    ...(tls && { RAFTMQ_TLS_CA: resolve(out, 'admin/ca.pem') }),
  }
  const files = new Map(await generateFiles({ ...plan, nowMs: io.clock.nowMs() }))
  const exports = Object.entries(variables).map(([name, value]) => `export ${name}=${shellWord(value)}\n`)
  files.set('admin/env.sh', exports.join(''))
  for (const [path, text] of files) {
    makeDirectory(dirname(join(out, path)))
    writeFileSync(join(out, path), text, { flag: 'wx', mode: PRIVATE_FILE, flush: true })
    syncDirectory(dirname(join(out, path)))
  }
  if (hosts.length % 2 === 0 || hosts.length === 1) {
    printStatus(
      io,
      `warning: this group tolerates ${Math.floor((hosts.length - 1) / 2)} failed hosts; use 3, 5 or 7 hosts`,
    )
  }
  if (json) return printJson(io, { out, files: [...files.keys()], environment: variables })
  const groups = groupNames(plan.groups)
  const lines = [
    `Wrote the configuration of ${hosts.join(', ')} to ${out}`,
    '',
    `1. Copy ${join(out, 'hosts')}/<host>/* to ${configDir} on each host, readable only by the account that runs RaftMQ.`,
    '2. On each host, install the units in deploy/systemd and start them:',
    `     systemctl enable --now raftmq-namesrv ${groups.map((group) => `raftmq-broker@${group}`).join(' ')}`,
    '   Or run these commands under another process manager:',
    `     raftmq namesrv -c ${configDir}/namesrv.properties`,
    ...groups.map((group) => `     raftmq broker -c ${configDir}/${group}.properties`),
    '3. Check the cluster from here:',
    `     . ${shellWord(resolve(out, 'admin/env.sh'))} && raftmq doctor`,
    '',
    `Keep ${join(out, 'admin')} private: it has the password of the user "${ADMIN_USER}"${tls ? ' and the key of the CA' : ''}.`,
    ...(tls ? [`Clients need admin/ca.pem. The host certificates expire in ${NODE_CERTIFICATE_DAYS} days.`] : []),
  ]
  await print(io, `${lines.join('\n')}\n`)
}
