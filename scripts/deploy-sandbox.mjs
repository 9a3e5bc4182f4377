// Runs an engine of test/deploy/engines in namespaces and cgroups of its own. Its processes, mounts, interfaces and
// firewall rules end with the namespaces, and its files and cgroups are removed here.
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { root } from './steps.mjs'

/** The exit code of a sandbox whose engine did not start. */
export const CANNOT_START = 77

const NAMESPACES = ['--mount', '--net', '--uts', '--ipc', '--pid', '--fork', '--kill-child', '--mount-proc']
const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP']
/** Settings that Docker, the kubelet or kube-proxy change on a machine of their own. */
const SETTINGS = [
  'vm/overcommit_memory',
  'vm/panic_on_oom',
  'kernel/panic',
  'kernel/panic_on_oops',
  'kernel/hostname',
  'kernel/keys/root_maxkeys',
  'kernel/keys/root_maxbytes',
  'net/ipv4/ip_forward',
  'net/ipv4/conf/all/route_localnet',
  'net/bridge/bridge-nf-call-iptables',
  'net/netfilter/nf_conntrack_max',
]
const DIRECTORIES = ['/etc/docker', '/etc/kubernetes', '/opt/containerd', '/var/lib/docker', '/var/lib/kubelet']

const read = (path) => (fs.existsSync(path) ? fs.readFileSync(path, 'utf8').trim() : '')

/** Undefined if this process may create a sandbox. */
export function whyNoSandbox() {
  if (process.platform !== 'linux' || process.getuid() !== 0) return 'the engines need root on Linux'
  const { status, stderr, error } = spawnSync('unshare', [...NAMESPACES, 'true'], { encoding: 'utf8' })
  return status === 0 ? undefined : `cannot create namespaces: ${error?.message ?? stderr.trim()}`
}

/** What an engine would change if it escaped its sandbox, as lines to compare. */
export function describeHost() {
  const cgroups = hierarchies().flatMap(({ target, own }) =>
    ['docker', 'kubepods'].flatMap((name) => [join(target, name), join(own, name)]),
  )
  return [
    ...SETTINGS.map((name) => `${name} = ${read(`/proc/sys/${name}`)}`),
    ...[...DIRECTORIES, ...cgroups].filter((path) => fs.existsSync(path)),
    ...fs.readdirSync('/sys/class/net').map((name) => `interface ${name}`),
    ...['/proc/net/route', '/proc/net/ip_tables_names', '/proc/self/mounts', '/etc/hosts', '/etc/resolv.conf'].flatMap(
      (path) =>
        read(path)
          .split('\n')
          .map((line) => `${path}: ${line}`),
    ),
  ]
}

/** The mounted cgroup hierarchies, each with the directory of this process's cgroup. */
function hierarchies() {
  const flags = ['--json', '--list', '--types=cgroup,cgroup2', '--output=FSTYPE,FS-OPTIONS,TARGET']
  const { filesystems } = JSON.parse(execFileSync('findmnt', flags, { encoding: 'utf8' }))
  return [...read('/proc/self/cgroup').matchAll(/^\d+:([^:]*):(.*)$/gm)].flatMap(([, controllers, path]) => {
    const mount = filesystems.find(({ fstype, 'fs-options': options }) =>
      controllers === '' ? fstype === 'cgroup2' : `,${options},`.includes(`,${controllers},`),
    )
    return mount === undefined
      ? []
      : { type: mount.fstype, controllers, target: mount.target, own: join(mount.target, path) }
  })
}

/**
 * Starts `engine` and runs `command` beside it. Resolves with the exit code of the command, or with `CANNOT_START`.
 * `capture` collects the standard output, which is also shown.
 */
export async function inSandbox(engine, variables, command, capture) {
  const scratch = fs.mkdtempSync(join(tmpdir(), 'raftmq-engines-'))
  const mounted = hierarchies()
  // Children of this process's cgroups, so that containers stay within its limits.
  const cgroups = mounted.map(({ own }) => join(own, basename(scratch)))
  const env = {
    ...process.env,
    ...variables,
    DEPLOY_SCRATCH: scratch,
    DEPLOY_CGROUPS: cgroups.join(' '),
    DEPLOY_HIERARCHIES: mounted.map(({ type, target, controllers }) => `${type} ${target} ${controllers}`).join('\n'),
  }
  const script = join(root, 'test/deploy/engines/sandbox.sh')
  const enter = `. "${root}/test/deploy/engines/cgroups.sh" && enter_cgroups $DEPLOY_CGROUPS || exit ${CANNOT_START}; exec unshare --cgroup "$@"`
  const child = spawn('unshare', [...NAMESPACES, 'bash', '-c', enter, 'bash', 'bash', script, engine, ...command], {
    cwd: root,
    env,
    stdio: capture === undefined ? 'inherit' : ['ignore', 'pipe', 'inherit'],
  })
  child.stdout?.on('data', (chunk) => {
    capture.push(chunk)
    process.stdout.write(chunk)
  })
  const interrupt = () => child.kill('SIGKILL')
  for (const signal of SIGNALS) process.on(signal, interrupt)
  const [code] = await once(child, 'exit')
  await removeCgroups(cgroups)
  fs.rmSync(scratch, { recursive: true, force: true })
  for (const signal of SIGNALS) process.off(signal, interrupt)
  if (child.killed) throw new Error('interrupted')
  return code ?? 1
}

/** Waits for the processes, which the kernel kills together with the first one of their namespace. */
async function removeCgroups(cgroups) {
  const deepestFirst = (path) => [
    ...fs
      .readdirSync(path, { withFileTypes: true })
      .flatMap((entry) => (entry.isDirectory() ? deepestFirst(join(path, entry.name)) : [])),
    path,
  ]
  const remaining = () => cgroups.filter((path) => fs.existsSync(path)).flatMap(deepestFirst)
  // A paused container cannot exit.
  for (const path of remaining().map((each) => join(each, 'freezer.state'))) {
    if (fs.existsSync(path)) fs.writeFileSync(path, 'THAWED')
  }
  for (let attempt = 0; ; attempt++) {
    try {
      for (const path of remaining()) fs.rmdirSync(path)
      return
    } catch (error) {
      if (error.code !== 'EBUSY' || attempt === 600) throw error
      await sleep(100)
    }
  }
}
