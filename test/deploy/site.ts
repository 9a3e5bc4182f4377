/**
 * A stand-in for a container engine: hosts are network namespaces on a bridge, and bubblewrap gives each process its own
 * read-only root, host name and process ids. The test process is another host on that bridge.
 */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import * as fs from 'node:fs'
import { connect, createServer, type Server, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { plan, repository } from './tools.ts'

export interface Host {
  readonly name: string
  readonly ip: string
}

export interface Mount {
  readonly source: string
  readonly target: string
  readonly isWritable?: boolean
}

export interface ContainerSpec {
  readonly name: string
  readonly host: Host
  /** Arguments for the entrypoint of the image, or a whole command line with `build`. */
  readonly args: readonly string[]
  readonly env?: Readonly<Record<string, string>>
  readonly mounts?: readonly Mount[]
  /** Uses this machine's programs and this built checkout instead of the image. */
  readonly build?: string
}

const SUBNET = '10.213.0'
const USER_ID = 1000
const ip = (...args: string[]): unknown => execFileSync('ip', args)

export class Site {
  readonly directory = fs.mkdtempSync(join(tmpdir(), 'raftmq-deploy-'))
  readonly #hostsFile = join(this.directory, 'hosts')
  readonly #hosts: Host[] = []
  readonly #containers: Container[] = []
  readonly #programs: ChildProcess[] = []
  readonly #servers: Server[] = []
  readonly #sockets = new Set<Socket>()
  #lastOctet = 1

  constructor() {
    if (plan.canRun !== true) throw new Error('run this with "npm run test:deploy", which provides private namespaces')
    fs.writeFileSync(this.#hostsFile, '127.0.0.1 localhost\n', { mode: 0o644 })
    execFileSync('mount', ['--bind', this.#hostsFile, '/etc/hosts'])
    fs.mkdirSync('/run/netns', { recursive: true })
    execFileSync('mount', ['-t', 'tmpfs', 'none', '/run/netns'])
    ip('link', 'set', 'lo', 'up')
    ip('link', 'add', 'site', 'type', 'bridge')
    ip('address', 'add', `${SUBNET}.1/24`, 'dev', 'site')
    ip('link', 'set', 'site', 'up')
  }

  /** Creates a host that `dnsName` resolves to. */
  host(name: string, dnsName = name): Host {
    const host = { name, ip: this.#allocate(dnsName) }
    const link = `veth${this.#lastOctet}`
    ip('netns', 'add', name)
    ip('link', 'add', link, 'type', 'veth', 'peer', 'name', 'eth0', 'netns', name)
    ip('link', 'set', link, 'master', 'site', 'up')
    ip('-n', name, 'address', 'add', `${host.ip}/24`, 'dev', 'eth0')
    for (const device of ['lo', 'eth0']) ip('-n', name, 'link', 'set', device, 'up')
    this.#hosts.push(host)
    return host
  }

  /** Gives the test process another address, which `dnsName` resolves to. */
  virtualIp(dnsName: string): string {
    const address = this.#allocate(dnsName)
    ip('address', 'add', `${address}/24`, 'dev', 'site')
    return address
  }

  /** Forwards TCP connections, like a published port or a Service. `target` chooses the host for each connection. */
  async forward(host: string, port: number, target: () => { host: string; port: number } | undefined): Promise<void> {
    const server = createServer({ noDelay: true }, (client) => {
      const chosen = target()
      if (chosen === undefined) {
        client.destroy()
        return
      }
      const upstream = connect({ noDelay: true, ...chosen })
      for (const [from, to] of [
        [client, upstream],
        [upstream, client],
      ] as const) {
        this.#sockets.add(from)
        from.on('error', () => to.destroy()).on('close', () => this.#sockets.delete(from))
        from.pipe(to)
      }
    })
    this.#servers.push(server)
    await once(server.listen(port, host), 'listening')
  }

  /** A persistent directory that containers can write to. */
  volume(name: string): string {
    const path = join(this.directory, 'volumes', name)
    fs.mkdirSync(path, { recursive: true })
    if (plan.image !== undefined) fs.chownSync(path, USER_ID, USER_ID)
    return path
  }

  start(spec: ContainerSpec): Container {
    const container = new Container(spec, join(this.directory, `${spec.name}.log`))
    this.#containers.push(container)
    return container
  }

  /** Starts a program of this machine outside any container. */
  spawn(program: string, args: readonly string[]): void {
    const log = fs.openSync(join(this.directory, `${program}.log`), 'a')
    this.#programs.push(spawn(program, args, { stdio: ['ignore', log, log] }))
    fs.closeSync(log)
  }

  /** The last lines of every log. */
  logs(): string {
    const files = fs.readdirSync(this.directory).filter((name) => name.endsWith('.log'))
    const tail = (name: string): string[] => fs.readFileSync(join(this.directory, name), 'utf8').split('\n').slice(-12)
    return files.map((name) => `== ${name}\n${tail(name).join('\n')}`).join('')
  }

  async close(): Promise<void> {
    for (const program of this.#programs) program.kill('SIGKILL')
    await Promise.all(this.#containers.map((container) => container.stop('SIGKILL')))
    for (const server of this.#servers) server.close()
    for (const socket of this.#sockets) socket.destroy()
    for (const { name } of this.#hosts) ip('-n', name, 'link', 'delete', 'eth0')
    ip('link', 'delete', 'site')
    execFileSync('umount', ['--lazy', '/etc/hosts', '/run/netns'])
    fs.rmSync(this.directory, { recursive: true, force: true, maxRetries: 5 })
  }

  #allocate(dnsName: string): string {
    const address = `${SUBNET}.${++this.#lastOctet}`
    fs.appendFileSync(this.#hostsFile, `${address} ${dnsName}\n`)
    return address
  }
}

export class Container {
  readonly spec: ContainerSpec
  readonly #child: ChildProcess
  readonly #exited: Promise<number | null>

  constructor(spec: ContainerSpec, logFile: string) {
    this.spec = spec
    const log = fs.openSync(logFile, 'a')
    const args = ['netns', 'exec', spec.host.name, 'bwrap', ...sandboxArguments(spec)]
    this.#child = spawn('ip', args, { stdio: ['ignore', log, log] })
    fs.closeSync(log)
    this.#exited = new Promise((resolve) => this.#child.once('exit', resolve))
  }

  /** The id of the container's first process, which is the only child of bubblewrap. Undefined after its exit. */
  get pid(): number | undefined {
    const parent = `PPid:\t${this.#child.pid}\n`
    const found = fs.readdirSync('/proc').find((entry) => {
      try {
        return /^\d+$/.test(entry) && fs.readFileSync(`/proc/${entry}/status`, 'utf8').includes(parent)
      } catch {
        return false
      }
    })
    return found === undefined ? undefined : Number(found)
  }

  /** Resolves with the exit code. */
  stop(signal: 'SIGTERM' | 'SIGKILL'): Promise<number | null> {
    const { pid } = this
    if (pid === undefined) this.#child.kill('SIGKILL')
    else process.kill(pid, signal)
    return this.#exited
  }
}

function sandboxArguments({ host, args, env = {}, mounts = [], build }: ContainerSpec): string[] {
  const image = build === undefined ? plan.image : undefined
  const flags = ['--unshare-pid', '--as-pid-1', '--unshare-uts', '--hostname', host.name, '--clearenv']
  for (const name of ['bin', 'sbin', 'lib', 'lib64', 'usr', ...(image === undefined ? [] : ['opt'])]) {
    const path = join(image?.root ?? '/', name)
    const isLink = fs.lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() === true
    flags.push(...(isLink ? ['--symlink', fs.readlinkSync(path)] : ['--ro-bind-try', path]), `/${name}`)
  }
  const checkout: Mount[] = [
    { source: build ?? repository, target: '/opt/raftmq' },
    { source: dirname(dirname(process.execPath)), target: '/opt/node' },
  ]
  const hosts: Mount = { source: '/etc/hosts', target: '/etc/hosts' }
  for (const mount of [hosts, ...(image === undefined ? checkout : []), ...mounts]) {
    flags.push(
      '--dir',
      dirname(mount.target),
      mount.isWritable === true ? '--bind' : '--ro-bind',
      mount.source,
      mount.target,
    )
  }
  const variables = image?.Env ?? ['PATH=/opt/bin:/opt/node/bin:/usr/sbin:/usr/bin:/sbin:/bin', 'HOME=/var/lib/raftmq']
  for (const pair of [...variables, ...Object.entries(env).map((entry) => entry.join('='))]) {
    flags.push('--setenv', pair.slice(0, pair.indexOf('=')), pair.slice(pair.indexOf('=') + 1))
  }
  if (image === undefined) flags.push('--symlink', '/opt/raftmq/dist/cli/main.js', '/opt/bin/raftmq')
  else flags.push('--dir', image.WorkingDir)
  flags.push('--proc', '/proc', '--dev', '/dev', '--remount-ro', '/', '--chdir', image?.WorkingDir ?? '/', '--')
  if (image === undefined) return [...flags, ...(build === undefined ? ['raftmq'] : []), ...args]
  const [user, group] = image.User.split(':')
  return [...flags, 'setpriv', `--reuid=${user}`, `--regid=${group}`, '--clear-groups', ...image.Entrypoint, ...args]
}
