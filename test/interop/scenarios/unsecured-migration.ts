/**
 * An application on the stock Java client moves from an unsecured RocketMQ to a cluster from `raftmq init`, and is then
 * secured while it runs. The commands are those of the guide. Each `10.0.0.x:port` becomes a free loopback port.
 */
import assert from 'node:assert/strict'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { present } from '../../../src/lib/assert.ts'
import { formatProperties, parseProperties } from '../../../src/lib/properties.ts'
import { stop } from '../../../testkit/java/jvm.ts'
import { temporaryDirectory } from '../../../testkit/paths.ts'
import { freePorts } from '../../../testkit/ports.ts'
import { type RaftmqProcess, spawnRaftmq } from '../../../testkit/raftmq-up.ts'
import { blocksOf, commandsOf } from '../../docs/pages.ts'
import { TOLERATE_STALLS } from '../../support/tolerate-stalls.ts'
import { Driver } from '../support/driver.ts'
import { runCommands } from '../support/guide.ts'
import { type Context, longestGap, pause, type Scenario, until } from '../support/scenario.ts'
import { startStock } from '../support/stock.ts'

const HOSTS = ['10.0.0.1', '10.0.0.2', '10.0.0.3']
const shop = { accessKey: 'shop', secretKey: 'shop-secret' }
/** The wait of the guide's rolling restart, after which stock clients know the new leader. */
const ROUTE_REFRESH_MS = 31_000

/** The servers of `raftmq-config` in `directory`. */
class Hosts {
  readonly #directory: string
  readonly #firstPort: number
  readonly #ports: string[] = []
  readonly #servers = new Map<string, RaftmqProcess[]>()

  constructor(directory: string, firstPort: number) {
    this.#directory = directory
    this.#firstPort = firstPort
  }

  get namesrv(): string {
    return HOSTS.map((host) => `127.0.0.1:${this.#port(host, '9876')}`).join(';')
  }

  /** Runs commands as the administrator. */
  run(commands: string): Promise<string> {
    const script = `. raftmq-config/admin/env.sh\nNAMESRV_ADDR='${this.namesrv}'\n${commands}`
    return runCommands(script, this.#directory, {})
  }

  /** Starts the servers of these hosts again, with their present files. */
  async restart(...hosts: string[]): Promise<void> {
    await this.close(hosts)
    for (const host of hosts) {
      const namesrv = this.#start(host, 'namesrv', 'namesrv', { listenPort: '9876' })
      const settings = { brokerIP1: '127.0.0.1', vipChannel: 'false', ...TOLERATE_STALLS }
      this.#servers.set(host, [namesrv, this.#start(host, 'broker', 'broker-a', settings)])
    }
    let status = ''
    const isReady = async (): Promise<boolean> => {
      const commands = this.namesrv.split(';').map((address) => `raftmq status -n ${address}`)
      status = await this.run(commands.join('\n')).catch(String)
      return status.match(/ (?:leader|follower) +\d/g)?.length === HOSTS.length ** 2
    }
    await until('all nodes on every name server', isReady, () => status)
  }

  async close(hosts = HOSTS): Promise<void> {
    const servers = hosts.flatMap((host) => this.#servers.get(host) ?? [])
    await Promise.all(servers.map(({ child }) => stop(child)))
  }

  #port(host: string, port: string): number {
    if (!this.#ports.includes(`${host}:${port}`)) this.#ports.push(`${host}:${port}`)
    return this.#firstPort + this.#ports.indexOf(`${host}:${port}`)
  }

  #start(host: string, kind: string, name: string, more: Readonly<Record<string, string>>): RaftmqProcess {
    const files = join(this.#directory, 'raftmq-config/hosts', host)
    const overrides = { bindAddress: '127.0.0.1', metricsExporterType: 'DISABLE', ...more }
    const text = readFileSync(join(files, `${name}.properties`), 'utf8') + formatProperties(Object.entries(overrides))
    const local = (value: string): string =>
      value
        .replaceAll(/(10\.0\.0\.\d):(\d+)/g, (_, of: string, port: string) => `127.0.0.1:${this.#port(of, port)}`)
        .replace('/etc/raftmq', files)
        .replace('/var/lib/raftmq', join(this.#directory, host))
    const entries = parseProperties(text, name).entries.map(
      ({ key, value }) => [key, key.endsWith('Port') ? String(this.#port(host, value)) : local(value)] as const,
    )
    const path = join(this.#directory, `${host}-${name}.properties`)
    writeFileSync(path, formatProperties(entries), { mode: 0o600 })
    return spawnRaftmq([kind, '-c', path])
  }
}

async function stopApplication(driver: Driver): Promise<void> {
  await driver.call('close', { id: 'c' })
  await driver.close()
}

async function migrateThenSecure(context: Context): Promise<void> {
  const directory = temporaryDirectory('unsecured')
  const hosts = new Hosts(directory, await freePorts(30))
  const closing: { close(): unknown }[] = [hosts]
  const own = <Closeable extends { close(): unknown }>(one: Closeable): Closeable => (closing.unshift(one), one)
  const drivers: Driver[] = []
  const startApplication = async (namesrv: string, properties = {}, credentials = {}): Promise<Driver> => {
    const driver = own(await Driver.start({ release: 'client-5.5', namesrv, properties }))
    drivers.push(driver)
    await driver.call('producer', { id: 'p', group: 'shop-orders', ...credentials })
    await driver.call('push', { id: 'c', group: 'shop-billing', topic: 'orders', ...credentials })
    return driver
  }
  const untilReceived = (bodies: readonly string[]): Promise<void> => {
    const missing = (): string[] => {
      const received = new Set(drivers.flatMap((driver) => driver.received('c').map(({ body }) => body)))
      return bodies.filter((body) => !received.has(body))
    }
    return until('the messages', () => missing().length === 0, missing)
  }
  const [opening = '', creating = '', securing = '', checking = ''] = blocksOf(
    'migration.md',
    'From an unsecured source',
  )
  const [create = '', , rehearse = '', promote = ''] = commandsOf('migration.md', 'Live: mirror')
  try {
    const stock = own(await startStock())
    await runCommands('raftmq topic create orders --queues 4', directory, { NAMESRV_ADDR: stock.namesrv })
    await runCommands(`raftmq init --hosts ${HOSTS.join()}`, directory, {})
    await hosts.restart(...HOSTS)
    const before = await startApplication(stock.namesrv)
    await before.send('p', { topic: 'orders', body: 'in RocketMQ' })
    await untilReceived(['in RocketMQ'])

    await hosts.run(create.replace('rocketmq-namesrv:9876', stock.namesrv))
    for (const command of [rehearse, promote]) {
      await assert.rejects(hosts.run(command), /--accept credentials[^]*--accept tls/)
    }
    await stopApplication(before)

    await hosts.run(opening)
    for (const host of HOSTS) await hosts.restart(host)
    let refusal = ''
    const isPassed = (): Promise<boolean> =>
      hosts.run(rehearse).then(
        () => true,
        (error: unknown) => {
          refusal = String(error)
          return false
        },
      )
    await until('the dry run', isPassed, () => refusal)
    await hosts.run(`${promote}\nraftmq member transfer-leader --to-node n0`)
    await stock.close()
    const unsecured = await startApplication(hosts.namesrv)
    await unsecured.send('p', { topic: 'orders', body: 'unsecured' })
    await untilReceived(['unsecured'])

    await hosts.run(creating.replace('user create shop', `$& --password ${shop.secretKey}`))
    const tls = {
      'tls.enable': 'true',
      'tls.test.mode.enable': 'false',
      'tls.client.authServer': 'true',
      'tls.client.trustCertPath': join(directory, 'raftmq-config/admin/ca.pem'),
    }
    const secured = await startApplication(hosts.namesrv, tls, shop)
    await secured.call('load', { id: 'p', topic: 'orders', threads: 1, perSecond: 10 })
    await unsecured.send('p', { topic: 'orders', body: 'side by side' })
    await stopApplication(unsecured)

    await hosts.run(securing)
    for (const host of HOSTS.slice(1)) await hosts.restart(host)
    await hosts.run('raftmq member transfer-leader --to-node n1')
    await pause(ROUTE_REFRESH_MS)
    await hosts.restart(present(HOSTS[0], 'a host'))
    // The other checks of doctor depend on the machine.
    const findings = await hosts.run(`${checking.trim()} || true`)
    assert.match(findings, /^ok +unauthenticated ports$/m)
    await secured.call('stopLoad', { id: 'p' })
    const sends = secured.events.flatMap((event) => (event.ev === 'message' ? [] : event))
    assert.deepEqual(
      sends.filter(({ ev }) => ev === 'nack'),
      [],
    )
    await untilReceived(['side by side', ...sends.map(({ body }) => body)])
    const gaps = [sends, secured.received('c')].map((events) => longestGap(events.map(({ t }) => t)))
    context.note(`${sends.length} sends; the longest gaps of sends and deliveries were ${gaps.join(' and ')} ms`)

    await secured.call('producer', { id: 'anonymous', group: 'intruder', instance: 'intruder' })
    await assert.rejects(secured.send('anonymous', { topic: 'orders', body: 'anonymous' }), /code 16/)
  } finally {
    for (const one of closing) await one.close()
    rmSync(directory, { recursive: true, force: true })
  }
}

export const unsecuredMigration: readonly Scenario[] = [
  {
    name: 'a stock application moves from an unsecured RocketMQ, and is secured without a failed send',
    skip: (target) => (target.name === 'raftmq' ? undefined : 'only applies to RaftMQ'),
    timeoutMs: 600_000,
    isLong: true,
    run: migrateThenSecure,
  },
]
