/** Secured single-node broker groups that are started, stopped, wiped and restored one by one. */
import { randomUUID } from 'node:crypto'
import { mkdirSync, renameSync, rmSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, onTestFinished } from 'vitest'
import { callAsync } from '../../../src/broker/foundation/api/broker-api.ts'
import { ForwardedSession } from '../../../src/broker/foundation/api/context.ts'
import { register as acl } from '../../../src/cli/commands/access/acl.ts'
import { register as audit } from '../../../src/cli/commands/access/audit.ts'
import { register as clean } from '../../../src/cli/commands/cluster/clean.ts'
import { register as cluster } from '../../../src/cli/commands/cluster/cluster.ts'
import { register as configCommand } from '../../../src/cli/commands/cluster/config.ts'
import { register as doctor } from '../../../src/cli/commands/cluster/doctor.ts'
import { register as consumerGroup } from '../../../src/cli/commands/messages/group.ts'
import { register as message } from '../../../src/cli/commands/messages/message.ts'
import { register as metadata } from '../../../src/cli/commands/recovery/metadata.ts'
import { register as mirror } from '../../../src/cli/commands/recovery/mirror.ts'
import { register as quota } from '../../../src/cli/commands/access/quota.ts'
import { register as status } from '../../../src/cli/commands/cluster/status.ts'
import { register as topic } from '../../../src/cli/commands/messages/topic.ts'
import { register as user } from '../../../src/cli/commands/access/user.ts'
import { Admin, AdminConnection } from '../../../src/client/index.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { type Log, silentLog } from '../../../src/lib/log.ts'
import { systemRandom } from '../../../src/lib/prng.ts'
import {
  ensureLocalSecret,
  localNamesrvOptions,
  localSecretFile,
} from '../../../src/local-cluster/cluster-directory.ts'
import { unusedPorts } from '../../../src/local-cluster/free-ports.ts'
import type { Namesrv } from '../../../src/namesrv/namesrv.ts'
import { loadClusterSecret } from '../../../src/process/cluster-secret-file.ts'
import { environmentCredentials } from '../../../src/process/environment-credentials.ts'
import { startNamesrv } from '../../../src/process/start-namesrv.ts'
import { startBroker } from '../../../src/server/main.ts'
import type { RunningBroker } from '../../../src/server/running-broker.ts'
import { readBackupFile } from '../../../src/tools/backup/backup-file.ts'
import { restoreFrom } from '../../../src/tools/backup/restore-backup.ts'
import { takeBackup } from '../../../src/tools/backup/take-backup.ts'
import { type OperationName, operations, type RequestOf, type ResultOf } from '../../../testkit/operations.ts'
import { opened } from '../../support/open.ts'
import { type Outcome, runWith, terminal } from '../../support/terminal.ts'
import { until } from '../../support/until.ts'
import { copyTree } from '../../../testkit/copy-tree.ts'
import { nodeConfiguration } from '../../support/cluster.ts'

export const root = { accessKey: 'root', secretKey: 'secret' }
const commands = runWith([
  acl,
  audit,
  clean,
  cluster,
  configCommand,
  doctor,
  status,
  consumerGroup,
  message,
  metadata,
  mirror,
  quota,
  topic,
  user,
])

export class SeparateGroups {
  /** What the nodes have logged at the levels info and above. */
  readonly logged: { readonly broker: string; readonly message: string; readonly fields: object }[] = []
  readonly #dir = join(tmpdir(), `raftmq-test-${randomUUID().slice(0, 8)}`)
  readonly #running = new Map<string, RunningBroker>()
  readonly #owners = new Map<string, { discrepancies(): string[] }>()
  #namesrv: Namesrv | undefined
  #port = 0
  #backups = 0

  /** Starts a name server, and then each of the groups. */
  static async start(...names: readonly string[]): Promise<SeparateGroups> {
    const groups = new SeparateGroups()
    onTestFinished(() => groups.#close())
    await groups.#open(names)
    return groups
  }

  /** The same, once for the tests of the enclosing file or `describe` block. They must leave the groups running. */
  static shared(...names: readonly string[]): SeparateGroups {
    const groups = new SeparateGroups()
    beforeAll(() => groups.#open(names))
    afterAll(() => groups.#close())
    return groups
  }

  async #open(names: readonly string[]): Promise<void> {
    mkdirSync(this.#dir)
    ensureLocalSecret(this.#dir)
    await this.startNamesrv()
    for (const name of names) await this.start(name)
  }

  async #close(): Promise<void> {
    await Promise.all([...this.#running.keys()].map((name) => this.stop(name)))
    await this.stopNamesrv()
    await rm(this.#dir, { recursive: true, force: true, maxRetries: 20, retryDelay: 200 })
  }

  get namesrv(): string {
    return `127.0.0.1:${this.#port}`
  }

  async startNamesrv(): Promise<void> {
    this.#namesrv = await startNamesrv(
      localNamesrvOptions(this.#dir, this.#port, localSecretFile(this.#dir)),
      silentLog,
    )
    this.#port = this.#namesrv.port
  }

  async stopNamesrv(): Promise<void> {
    await this.#namesrv?.close()
    this.#namesrv = undefined
  }

  /** Does not wait for the group to join a cluster. */
  async launch(name: string, properties: Readonly<Record<string, string>> = {}): Promise<void> {
    const configuration = await this.#configure(name, properties)
    const record = (fields: object, message: string): void => void this.logged.push({ broker: name, message, fields })
    const log: Log = { ...silentLog, info: record, warn: record, error: record }
    const node = await startBroker(configuration, {
      ...this.#parts,
      log,
      clusterSecret: loadClusterSecret(configuration.options),
      onOwners: (owners) => void this.#owners.set(name, owners),
    })
    this.#running.set(name, node)
  }

  async start(name: string, properties: Readonly<Record<string, string>> = {}): Promise<void> {
    await this.launch(name, properties)
    await this.ready(name)
  }

  async ready(name: string): Promise<void> {
    await until(`${name} to be ready`, () => this.node(name).status.isReady)
  }

  async stop(name: string): Promise<void> {
    const node = this.node(name)
    this.#running.delete(name)
    await node.close()
  }

  async wipe(name: string): Promise<void> {
    if (this.#running.has(name)) await this.stop(name)
    rmSync(join(this.#dir, name), { recursive: true })
  }

  /** Stops the group and copies its data. Returns a function that stops it again and puts the data back. */
  async copyData(name: string): Promise<() => Promise<void>> {
    const path = join(this.#dir, name)
    const kept = join(this.#dir, `kept-${name}`)
    await this.stop(name)
    copyTree(path, kept)
    return async () => {
      await this.wipe(name)
      renameSync(kept, path)
    }
  }

  /** Returns a function that stops the group and restores the backup. */
  async backUp(name: string): Promise<() => Promise<void>> {
    const path = join(this.#dir, `backup-${this.#backups++}`)
    const connection = this.connect()
    await takeBackup({ connection, group: await connection.brokerOf(name), path })
    return async () => {
      await this.wipe(name)
      await restoreFrom(readBackupFile({ path }), {
        path,
        options: (await this.#configure(name, {})).options,
        parts: this.#parts,
      })
    }
  }

  node(name: string): RunningBroker {
    const node = this.#running.get(name)
    if (node === undefined) throw new Error(`${name} is not running`)
    return node
  }

  connect(credentials = root): AdminConnection {
    return opened(new AdminConnection({ namesrv: this.namesrv, ...credentials }))
  }

  admin(credentials = root): Admin {
    return new Admin(this.connect(credentials))
  }

  /** Calls an operation on a group, as an authenticated user. */
  call<Name extends OperationName>(
    broker: string,
    name: Name,
    request: RequestOf<Name>,
    username = root.accessKey,
  ): Promise<ResultOf<Name>> {
    const context = { principal: { username }, session: new ForwardedSession('127.0.0.1', 1) }
    return callAsync(this.node(broker).api, operations[name], context, request)
  }

  /** Runs a command line, without `raftmq`, as the super user. */
  run(line: string, session = terminal()): Promise<Outcome> {
    const connectionOptions = environmentCredentials({ RAFTMQ_ACCESS_KEY: 'root', RAFTMQ_SECRET_KEY: root.secretKey })
    return commands([...line.split(' '), '-n', this.namesrv], { ...session, io: { ...session.io, connectionOptions } })
  }

  async users(broker: string): Promise<string[]> {
    return (await this.call(broker, 'listUsers', {})).map(({ username }) => username)
  }

  /** Waits until the groups have the same cluster-wide rows and owners, and checks their budgets. */
  async converged(...names: readonly string[]): Promise<void> {
    await until(`${names.join(', ')} to converge`, async () => {
      const digests = names.map((name) => this.call(name, 'digestClusterMetadata', {}).then(JSON.stringify, () => name))
      return new Set(await Promise.all(digests)).size === 1
    })
    for (const name of names) expect(this.#owners.get(name)?.discrepancies()).toEqual([])
  }

  get #parts() {
    return { log: silentLog, clock: systemClock, random: systemRandom, pid: process.pid }
  }

  async #configure(name: string, overrides: Readonly<Record<string, string>>) {
    const [listenPort = 0, haListenPort = 0] = await unusedPorts(2, systemRandom)
    const properties = {
      brokerName: name,
      brokerIP1: '127.0.0.1',
      bindAddress: '127.0.0.1',
      listenPort,
      haListenPort,
      vipChannel: false,
      namesrvAddr: this.namesrv,
      storePathRootDir: join(this.#dir, name),
      clusterSecretFile: localSecretFile(this.#dir),
      authenticationEnabled: true,
      authorizationEnabled: true,
      initAuthenticationUser: JSON.stringify({ username: root.accessKey, password: root.secretKey }),
      ...overrides,
    }
    return nodeConfiguration(properties)
  }
}
