/**
 * Executes the shell blocks of the operator's guides against servers in this process. Each address of a documented host
 * (`10.0.0.x:port`) becomes a free loopback port, and its `/etc` and `/var` are temporary directories.
 */
import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { onTestFinished, vi } from 'vitest'
import { register as cert } from '../../src/cli/commands/access/cert.ts'
import { register as cluster } from '../../src/cli/commands/cluster/cluster.ts'
import { register as doctor } from '../../src/cli/commands/cluster/doctor.ts'
import { register as init } from '../../src/cli/commands/servers/init.ts'
import { register as member } from '../../src/cli/commands/cluster/member.ts'
import { connectionOptionsFromEnv } from '../../src/cli/support/environment.ts'
import type { ClientOptions } from '../../src/client/core/options.ts'
import { present } from '../../src/lib/assert.ts'
import { systemClock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import { systemRandom } from '../../src/lib/prng.ts'
import { formatProperties, parseProperties, type Properties } from '../../src/lib/properties.ts'
import { readBrokerOptions } from '../../src/broker/foundation/config/options.ts'
import { unusedPorts } from '../../src/local-cluster/free-ports.ts'
import { readNamesrvOptions } from '../../src/namesrv/options.ts'
import { loadClusterSecret } from '../../src/process/cluster-secret-file.ts'
import { thisMachine } from '../../src/process/machine.ts'
import { startNamesrv } from '../../src/process/start-namesrv.ts'
import { startBroker } from '../../src/server/main.ts'
import type { RunningBroker } from '../../src/server/running-broker.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { type Outcome, runWith, terminal } from '../support/terminal.ts'
import { commandsOf } from './pages.ts'

const HOST = /\b10\.0\.0\.\d+\b/
const PORTS = 64

export class Operator {
  /** By host and group, such as `10.0.0.1 broker-a`. */
  readonly brokers = new Map<string, RunningBroker>()
  /** Added to the properties files of brokers and name servers when they start. */
  readonly settings: { broker: Record<string, string>; namesrv: Record<string, string> } = { broker: {}, namesrv: {} }
  readonly #root = temporaryDirectory()
  readonly #freePorts: number[]
  readonly #ports = new Map<string, number>()
  readonly #namesrvs: { close(): Promise<void> }[] = []
  /** The hosts on which the last files were installed. */
  #hosts: readonly string[] = []

  static async create(): Promise<Operator> {
    return new Operator(await unusedPorts(PORTS, systemRandom))
  }

  private constructor(ports: readonly number[]) {
    this.#freePorts = [...ports]
    const previous = process.cwd()
    process.chdir(this.#root)
    onTestFinished(async () => {
      process.chdir(previous)
      vi.unstubAllEnvs()
      await Promise.all([...this.brokers.values()].map((broker) => broker.close()))
      await Promise.all(this.#namesrvs.map((namesrv) => namesrv.close()))
    })
  }

  /** The options of a client that uses the operator's environment. */
  get client(): ClientOptions {
    return { namesrv: process.env['NAMESRV_ADDR'] ?? '', ...connectionOptionsFromEnv(process.env) }
  }

  port(host: string, port: number | string): number {
    const key = `${host}:${port}`
    this.#ports.set(key, this.#ports.get(key) ?? present(this.#freePorts.pop(), 'a free port'))
    return present(this.#ports.get(key), key)
  }

  /** Translates the addresses in `text`, and the paths of `host`. */
  local(text: string, host = ''): string {
    return text
      .replaceAll(/\b(10\.0\.0\.\d+):(\d+)/g, (_, name: string, port: string) => `127.0.0.1:${this.port(name, port)}`)
      .replaceAll(/\/(?:etc|var\/lib)\/raftmq/g, (path) => join(this.#root, host, path))
  }

  async raftmq(line: string, clock = systemClock): Promise<Outcome> {
    const at = terminal()
    const io = { ...at.io, clock, connectionOptions: connectionOptionsFromEnv(process.env) }
    return runWith([init, cert, cluster, member, doctor])(this.local(line).split(/ +/), { ...at, io })
  }

  /** Throws if a command fails. An `install` of the files of one host is repeated on each of `hosts`. */
  async run(lines: readonly string[], hosts?: readonly string[]): Promise<void> {
    for (const line of lines) {
      const [program, ...words] = line.split(' ')
      if (program === 'raftmq') {
        const { error, out } = await this.raftmq(words.join(' '))
        if (error !== undefined) throw new Error(`${line} failed: ${error}\n${out}`)
      } else if (program === '.') {
        for (const [, name = '', value = ''] of readFileSync(words.join(' '), 'utf8').matchAll(
          /^export (\w+)='?(.*?)'?$/gm,
        )) {
          vi.stubEnv(name, this.local(value))
        }
        // The entry point of the CLI does this.
        vi.stubEnv('RAFTMQ_SECRET_KEY', readFileSync(process.env['RAFTMQ_SECRET_KEY_FILE'] ?? '', 'utf8').trim())
      } else if (program === 'install') this.#install(line, hosts ?? line.match(HOST) ?? [])
      else if (program === 'systemctl') {
        for (const unit of words.slice(2)) await Promise.all(this.#hosts.map((host) => this.#start(unit, host)))
      } else execFileSync('sh', ['-c', line], { stdio: 'pipe' })
    }
  }

  /** Deploys `broker-a` on three hosts as the deployment guide does. */
  async deploy(): Promise<string[]> {
    const commands = commandsOf('deployment.md', 'Three machines')
    const hosts = ['10.0.0.1', '10.0.0.2', '10.0.0.3']
    await this.run(
      commands.filter((line) => /^(?:raftmq init|install -o|systemctl|\.) /.test(line)),
      hosts,
    )
    return hosts
  }

  #install(line: string, hosts: readonly string[]): void {
    this.#hosts = hosts
    for (const host of hosts) {
      mkdirSync(this.local('/etc/raftmq', host), { recursive: true })
      const command = this.local(line.replace('-o raftmq ', '').replaceAll(new RegExp(HOST, 'g'), host), host)
      execFileSync('sh', ['-c', command], { cwd: 'raftmq-config/hosts', stdio: 'pipe' })
    }
  }

  async #start(unit: string, host: string): Promise<void> {
    const [, group] = unit.split('@')
    if (group === undefined) {
      const ports = { listenPort: '9876', metricsPromExporterPort: '5558' }
      const { options } = readNamesrvOptions(
        this.#read('namesrv', host, { ...ports, ...this.settings.namesrv }),
        thisMachine(),
      )
      this.#namesrvs.push(await startNamesrv(options, silentLog))
      return
    }
    const own = { brokerIP1: '127.0.0.1', vipChannel: 'false', ...this.settings.broker }
    const configuration = readBrokerOptions(this.#read(group, host, own), thisMachine())
    const clusterSecret = loadClusterSecret(configuration.options)
    const parts = { clusterSecret, clock: systemClock, random: systemRandom, log: silentLog, pid: process.pid }
    this.brokers.set(`${host} ${group}`, await startBroker(configuration, parts))
  }

  #read(name: string, host: string, overrides: Readonly<Record<string, string>>): Properties {
    const path = this.local(`/etc/raftmq/${name}.properties`, host)
    const loopback = { bindAddress: '127.0.0.1', metricsPromExporterHost: '127.0.0.1' }
    const text = readFileSync(path, 'utf8') + formatProperties(Object.entries({ ...loopback, ...overrides }))
    const entries = parseProperties(text, path).entries.map(({ key, value, ...entry }) => ({
      ...entry,
      key,
      value: key.endsWith('Port') ? String(this.port(host, value)) : this.local(value, host),
    }))
    return { source: path, entries }
  }
}
