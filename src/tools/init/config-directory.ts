/**
 * The output directory of `raftmq init`: `hosts/<host>/…` for each host, `admin/…` for the operator, and the inventory,
 * which is derived from them. New groups and nodes take their settings from the existing files, including the
 * operator's edits. No file is ever deleted.
 */
import { randomBytes } from 'node:crypto'
import { existsSync, readFileSync, statSync } from 'node:fs'
import { join, relative } from 'node:path'
import { brokerOptionTable } from '../../broker/foundation/config/options-table.ts'
import {
  formatAddress,
  parseAddress,
  parseAddresses,
  type PeerAddress,
  peerAddresses,
} from '../../broker/foundation/config/options-values.ts'
import { createPrivateFile, makeDirectory } from '../../lib/directories.ts'
import { editProperties } from '../../lib/edited-properties.ts'
import { defineErrors } from '../../lib/errors.ts'
import { parseProperties } from '../../lib/properties.ts'
import { commandWord } from '../../lib/command-word.ts'
import { brokerKeys } from '../../broker/foundation/config/options.ts'
import { meantSettings } from '../../domain/meant-settings.ts'
import { nodeTextFiles, utf8Text } from '../../namesrv/text-files.ts'
import { hasAltName } from '../../net/tls/chain.ts'
import { CA_DAYS, CERTIFICATE_DAYS, namesOf } from '../certificates/authority.ts'
import { CertificateDirectory, isSameHost, namesIn, readCertificates } from '../certificates/directory.ts'
import {
  anyAddress,
  CLIENT_PORT,
  type ClusterSettings,
  hostFiles,
  METRICS_PORT,
  nodeSettings,
  PEER_PORT,
  PORT_STEP,
  propertiesText,
  type Settings,
  type StableAddress,
  stableAddressAt,
  stableSettings,
  usesTls,
} from './host-files.ts'
import { ADMIN_USER, FAULTS_FILE } from './admin-files.ts'
import { faultCommandsText, INVENTORY_FILE, inventoryText, type Layout, stableAddressIn } from './inventory.ts'
import { addedReplicas, defaultReplicas, emptiestHosts, MEMBERS_MAX } from './placement.ts'

export const initErrors = defineErrors({
  INIT_REFUSED: {
    doc: 'The directory of `raftmq init` does not fit the request. No file was changed.',
    retriable: false,
  },
})

export interface ClusterPlan {
  readonly hosts: readonly string[]
  /** The hosts of each group, by its name. */
  readonly groups: ReadonlyMap<string, readonly string[]>
  readonly configDir: string
  readonly dataDir: string
  readonly tls: boolean
}

export interface NodePlan {
  readonly brokerName: string
  readonly host: string
  /** Defaults to the one after the highest in the group's files. */
  readonly id?: string | undefined
  /** The id of the member that the node replaces. */
  readonly replace?: string | undefined
}

export interface DirectoryOptions {
  readonly nowMs: number
  readonly tlsNames?: readonly string[] | undefined
  /** Defaults to the one in the inventory. */
  readonly stableAddress?: StableAddress | undefined
  readonly sshUser?: string | undefined
}

/** The properties file of a broker node. */
interface NodeFile {
  readonly path: string
  readonly host: string
  readonly settings: Settings
  readonly members: readonly PeerAddress[]
}

/** The settings that a new group shares with the existing ones. */
const CLUSTER_KEY =
  /^(?:brokerClusterName|auth(?:entication|orization)\w+|initAuthenticationUser|innerClientAuthenticationCredentials)$/
/** The settings that a new node must not copy from another member. */
const NODE_KEY = /^(?:brokerId|brokerIP2|bindAddress|raft(?:HostId|Listen|PeerAddresses|AdvertisedPort))$/

const refused = (message: string): Error => initErrors.create('INIT_REFUSED', message)
const idNumber = (id = ''): number => Number(id.slice(1))
const pick = (settings: Settings, matches: (key: string) => boolean): Settings =>
  Object.fromEntries(Object.entries(settings).filter(([key]) => matches(key)))
const parentOf = (path = ''): string => path.replace(/[\\/][^\\/]*$/, '')
const portOf = ({ settings }: NodeFile): number => Number(settings['listenPort'] ?? CLIENT_PORT)
const secretsIn = (text: string): string[] => text.match(/^\s*[^#\s].*/gm)?.map((line) => line.trim()) ?? []
const withSettings = (file: Buffer, changes: Settings): Buffer => editProperties(file, Object.entries(changes))

/** The first of `nodes` in each group, in the order of the groups' ports. */
const newestOfGroups = (nodes: readonly NodeFile[]): NodeFile[] =>
  [...new Map(nodes.toReversed().map((node) => [node.settings['brokerName'], node])).values()].toSorted(
    (a, b) => portOf(a) - portOf(b),
  )

export class ConfigDirectory {
  /** The files written or changed so far, relative to the directory. */
  readonly written: string[] = []
  readonly #root: string
  readonly #certificates: CertificateDirectory
  readonly #nowMs: number
  /** More names for the certificates of the hosts, including the stable address. */
  readonly #tlsNames: readonly string[]
  #stableAddress: StableAddress | undefined
  readonly #sshUser: string | undefined

  constructor(root: string, options: DirectoryOptions) {
    this.#root = root
    this.#certificates = new CertificateDirectory(root)
    this.#nowMs = options.nowMs
    this.#stableAddress =
      options.stableAddress ?? stableAddressIn(nodeTextFiles.read(join(root, INVENTORY_FILE))?.toString())
    this.#tlsNames = [...(options.tlsNames ?? []), ...(this.#stableAddress ? [this.#stableAddress.host] : [])]
    this.#sshUser = options.sshUser
  }

  write(path: string, content: string | Buffer): void {
    createPrivateFile(join(this.#root, path), content)
    this.written.push(path)
  }

  checkNewCluster(hosts: readonly string[]): void {
    if (namesIn(this.#root).length > 0) {
      throw refused(
        `${this.#root} is not empty and may hold the secrets of a running cluster: choose another --out, or use --add-group or --add-node`,
      )
    }
    this.#checkDistinct(hosts)
  }

  async createCluster(plan: ClusterPlan): Promise<{ readonly namesrvAddr: string }> {
    const { hosts, configDir } = plan
    this.checkNewCluster(hosts)
    const password = randomBytes(24).toString('base64url')
    const metricsToken = randomBytes(24).toString('base64url')
    const tls = {
      'tls.server.mode': 'enforcing',
      'tls.server.certPath': `${configDir}/node.pem`,
      'tls.server.keyPath': `${configDir}/node.key`,
      'tls.server.trustCertPath': `${configDir}/ca.pem`,
    }
    const cluster: ClusterSettings = {
      ...plan,
      // Every node registers with every name server, so a large cluster does not get one on each host.
      namesrvAddr: hosts
        .slice(0, MEMBERS_MAX)
        .map((host) => formatAddress({ host, port: 9876 }))
        .join(';'),
      secret: `${randomBytes(32).toString('hex')}\n`,
      metricsToken,
      tls: plan.tls ? tls : {},
      stableAddress: this.#stableAddress,
      brokers: {
        metadataBrokerName: 'broker-a',
        authenticationEnabled: 'true',
        authorizationEnabled: 'true',
        initAuthenticationUser: JSON.stringify({ username: ADMIN_USER, password }),
      },
    }
    this.write('admin/password', `${password}\n`)
    this.write('admin/metrics-token', `${metricsToken}\n`)
    if (plan.tls) {
      await this.#certificates.createAuthority({ nowMs: this.#nowMs, days: CA_DAYS })
      this.written.push('admin/ca.pem', 'admin/ca.key')
    }
    await this.#addHosts(cluster, hosts, this.#tlsNames)
    for (const [position, [brokerName, members]] of [...plan.groups].entries()) {
      const group = { brokerName, hosts: members, position }
      for (const [index, host] of members.entries()) this.#writeNode(host, nodeSettings(cluster, group, index))
    }
    return { namesrvAddr: cluster.namesrvAddr }
  }

  /** Uses the emptiest of `requested`. Without them, it uses those of the cluster, and follows the newest group. */
  async addGroup(brokerName: string, requested: readonly string[] | undefined, replicas: number | undefined) {
    const nodes = this.#nodes()
    const isTaken = nodes.some(({ settings }) => settings['brokerName']?.toLowerCase() === brokerName.toLowerCase())
    if (isTaken || brokerName.toLowerCase() === 'namesrv') {
      throw refused(`the name ${brokerName} is already used in ${this.#root}: choose another, or use --add-node`)
    }
    const model = nodes.reduce((newest, node) => (portOf(node) > portOf(newest) ? node : newest))
    const { groups } = this.#layout()
    const occupied = groups.flatMap(({ members }) => members.map(({ host }) => host))
    const candidates = requested?.map((host) => this.#spelling(host)) ?? [...new Set(occupied)]
    const usual = addedReplicas(model.members.length, groups.length)
    const size = replicas ?? (requested === undefined ? usual : defaultReplicas(requested.length, 1))
    if (size > candidates.length) {
      throw refused(
        `${size} replicas need as many hosts, but there are ${candidates.length}: name more in --hosts, or pass --replicas`,
      )
    }
    const hosts = emptiestHosts(candidates, occupied, size)
    // Ports are unique in the cluster, so that a node can later move to any host.
    const used = nodes.flatMap((node) => [
      portOf(node) - CLIENT_PORT,
      ...node.members.map(({ port }) => port - PEER_PORT),
    ])
    let position = 0
    while (used.some((step) => Math.abs(step - position * PORT_STEP) < PORT_STEP)) position++
    const cluster = this.#clusterOf(model)
    this.#checkDistinct(hosts)
    for (const host of hosts) this.#checkAbsent(host, brokerName)
    await this.#addHosts(cluster, hosts, this.#tlsNames)
    const group = { brokerName, hosts, position }
    for (const [index, host] of hosts.entries()) this.#writeNode(host, nodeSettings(cluster, group, index))
    const step = position * PORT_STEP
    return { cluster, hosts, clientPort: CLIENT_PORT + step, peerPort: PEER_PORT + step }
  }

  async addNode({ brokerName, replace, ...plan }: NodePlan) {
    const nodes = this.#nodes()
    const group = nodes.filter(({ settings }) => settings['brokerName'] === brokerName)
    const [model] = group
    if (model === undefined) {
      const names = new Set(nodes.map(({ settings }) => settings['brokerName']))
      throw refused(
        `${this.#root} has no group ${brokerName}, only ${[...names].join(', ')}: to create it, use --add-group`,
      )
    }
    const host = this.#spelling(plan.host)
    this.#checkDistinct([host])
    this.#checkAbsent(host, brokerName)
    const replaced = model.members.find(({ id }) => id === replace)
    if (replace !== undefined && replaced === undefined) {
      throw refused(
        `${replace} is not a member of ${brokerName}, which has ${model.members.map(({ id }) => id).join(', ')}`,
      )
    }
    const usedIds = group.flatMap(({ members }) => members.map(({ id }) => idNumber(id)))
    const { id = `n${Math.max(...usedIds) + 1}` } = plan
    if (usedIds.includes(idNumber(id))) throw refused(`${brokerName} has used the id ${id}, and ids cannot be reused`)
    const own = { id, host, port: model.members[0]?.port ?? PEER_PORT }
    const members = [...model.members.filter((member) => member !== replaced), own]
    if (members.length > MEMBERS_MAX) throw refused(`${brokerName} already has ${MEMBERS_MAX} members: add --replace`)
    const cluster = this.#clusterOf(model)
    const stableHost = parseAddress(model.settings['stableAddress'] ?? '')?.host
    await this.#addHosts(cluster, [host], [...this.#tlsNames, ...(stableHost === undefined ? [] : [stableHost])])
    this.#writeNode(host, {
      ...pick(model.settings, (key) => !NODE_KEY.test(key)),
      brokerIP1: host,
      dLegerPeers: peerAddresses.toText(members),
      dLegerSelfId: id,
      metricsPromExporterHost: anyAddress(members.map((member) => member.host)),
    })
    return { cluster, host, id, peerAddress: formatAddress(own), replacedHost: replaced?.host }
  }

  /**
   * Gives `requested` a new node in each group that has one on `replaced`, and its name server. The files of `replaced`
   * move to `admin/retired` last, so that the command can be repeated after an interruption, or when it has finished.
   */
  async replaceHost(replaced: string, requested: string): Promise<{ readonly namesrvAddr: string }> {
    const oldHost = this.#spelling(replaced)
    const newHost = this.#spelling(requested)
    const directoryOf = (host: string): string => join(this.#root, 'hosts', host)
    const layout = this.#layout()
    if (oldHost === newHost) {
      throw refused(`${newHost} keeps its address, so its files stay the same: run the playbook deploy.yml`)
    }
    const moves = layout.groups.flatMap(({ name, members, absentMembers }) =>
      [...members, ...absentMembers]
        .filter(({ host }) => host === oldHost)
        .map(({ id }) => ({ brokerName: name, replace: id })),
    )
    const retired = namesIn(join(this.#root, 'admin/retired')).map((name) => name.replace(/^\d+-/, ''))
    const isDone = moves.length === 0 && !existsSync(directoryOf(oldHost))
    if (isDone && !(retired.includes(oldHost) && layout.hosts.includes(newHost))) {
      throw refused(`${replaced} is not a host of this cluster, which has ${layout.hosts.join(', ')}`)
    }
    for (const { brokerName } of moves) this.#checkAbsent(newHost, brokerName)
    if (layout.nameServers.includes(oldHost) && layout.nameServers.includes(newHost)) {
      throw refused(`${newHost} already runs a name server, so it cannot take over that of ${oldHost}: use a new host`)
    }
    this.#checkDistinct([newHost])
    // A directory that was recovered while the old host was down has no files of it.
    if (!isDone) makeDirectory(directoryOf(oldHost))
    // The operator's own settings move along. The console's file names its host, so the new host gets its own.
    for (const name of namesIn(directoryOf(oldHost))) {
      const isCopied = name === 'namesrv.properties' || (name.endsWith('.env') && name !== 'console.env')
      if (isCopied && !existsSync(join(directoryOf(newHost), name))) {
        this.write(`hosts/${newHost}/${name}`, readFileSync(join(directoryOf(oldHost), name)))
      }
    }
    for (const move of moves) await this.addNode({ host: newHost, ...move })
    const namesrvAddr = this.#rewriteAddresses(oldHost, newHost)
    if (!isDone) this.#certificates.retire(directoryOf(oldHost), oldHost)
    return { namesrvAddr }
  }

  /** Adds the stable address to the certificates and to every node that lacks it. */
  async applyStableAddress(): Promise<void> {
    const nodes = this.#nodes()
    const stableAddress = this.#stableAddress
    if (stableAddress === undefined) return
    this.#checkDistinct(nodes.map(({ host }) => host))
    const holders = this.#certificates
      .holders()
      .filter(
        ({ usage, certPath }) => usage === 'node' && !hasAltName(readCertificates(certPath)[0], stableAddress.host),
      )
    if (holders.length > 0) {
      const renewal = { nowMs: this.#nowMs, days: CERTIFICATE_DAYS, addNames: [stableAddress.host] }
      for (const path of await this.#certificates.renew(holders, renewal)) this.#record(path)
    }
    for (const node of nodes) {
      this.#edit(node.path, (file) => withSettings(file, stableSettings(stableAddress, portOf(node))))
    }
  }

  /** Changes every node of the groups that `threads` names. */
  setIoThreads(threads: ReadonlyMap<string, number>): void {
    for (const { path, settings } of this.#nodes()) {
      const count = threads.get(settings['brokerName'] ?? '')
      if (count !== undefined) this.#edit(path, (file) => withSettings(file, { ioThreads: String(count) }))
    }
  }

  /**
   * Derives the administrator's password, the trusted CAs and the stable address from files that were copied from the
   * hosts. The keys of the CAs are on no host.
   */
  recover(): { readonly namesrvAddr: string; readonly tls: boolean } {
    if (existsSync(join(this.#root, 'admin/password'))) {
      throw refused(`${this.#root} already has the administrator's files: to write its inventory again, use --update`)
    }
    const nodes = this.#nodes()
    const [model] = nodes
    const cluster = this.#clusterOf(model)
    const signing = secretsIn(cluster.secret)[0] ?? ''
    for (const node of nodes) {
      const own = node.members.find(({ id }) => id === node.settings['dLegerSelfId'])?.host ?? node.host
      if (!isSameHost(own, node.host)) throw refused(`${node.host} is ${own} in its own files: name it as ${own}`)
      if (!secretsIn(this.#clusterOf(node).secret).includes(signing)) {
        throw refused(`${node.host} and ${model.host} have different cluster secrets: name the hosts of one cluster`)
      }
    }
    const user = brokerOptionTable.initAuthenticationUser.fromText(model.settings['initAuthenticationUser'] ?? '')
    this.write('admin/password', `${user?.password ?? ''}\n`)
    if (cluster.metricsToken !== undefined) this.write('admin/metrics-token', `${cluster.metricsToken}\n`)
    const tls = usesTls(cluster)
    if (tls) this.write('admin/ca.pem', readFileSync(join(this.#root, 'hosts', model.host, 'ca.pem'), 'utf8'))
    this.#stableAddress = nodes.flatMap(
      (node) => stableAddressAt(node.settings['stableAddress'] ?? '', portOf(node)) ?? [],
    )[0]
    return { namesrvAddr: cluster.namesrvAddr, tls }
  }

  /** Writes the inventory from the files of the hosts, and the fault commands unless they exist. */
  writeInventory(): Layout {
    const layout = this.#layout()
    const path = join(this.#root, INVENTORY_FILE)
    if (existsSync(path)) this.#edit(path, (file) => Buffer.from(inventoryText(layout, utf8Text(file, path))))
    else this.write(INVENTORY_FILE, inventoryText(layout, undefined))
    if (!existsSync(join(this.#root, FAULTS_FILE))) this.write(FAULTS_FILE, faultCommandsText(layout))
    return layout
  }

  /** A node is a member if the newest file of its group lists it, and the operator has not deleted its own file. */
  #layout(): Layout {
    const nodes = this.#nodes()
    const groups = newestOfGroups(nodes).map((model) => {
      const name = model.settings['brokerName'] ?? ''
      const members = model.members.flatMap((member) =>
        nodes
          .filter(({ settings }) => settings['brokerName'] === name && settings['dLegerSelfId'] === member.id)
          .map(({ host }) => ({ id: member.id, host, peerAddress: formatAddress(member) })),
      )
      const metricsPort = Number(model.settings['metricsPromExporterPort'] ?? METRICS_PORT)
      const hasStableAddress = model.settings['stableAddress'] !== undefined
      const absentMembers = model.members.filter(({ id }) => !members.some((member) => member.id === id))
      return { name, port: portOf(model), metricsPort, hasStableAddress, members, absentMembers }
    })
    const cluster = this.#clusterOf(nodes[0])
    const nameServers = (parseAddresses(cluster.namesrvAddr) ?? [])
      .map(({ host }) => this.#spelling(host))
      .filter((host) => existsSync(join(this.#root, 'hosts', host, 'namesrv.properties')))
    const hosts = [...new Set([...nameServers, ...groups.flatMap(({ members }) => members.map(({ host }) => host))])]
    const { configDir, dataDir, stableAddress } = cluster
    const sshUser = this.#sshUser
    return { hosts, nameServers, configDir, dataDir, tls: usesTls(cluster), groups, stableAddress, sshUser }
  }

  /**
   * Gives every file the name server on `newHost`, and every node the members of its group. Returns the name servers.
   */
  #rewriteAddresses(oldHost: string, newHost: string): string {
    const moved = (list: string): string =>
      list.replaceAll(/[^\s;='"]+/g, (word) => {
        const address = parseAddress(word)
        return address && isSameHost(address.host, oldHost) ? formatAddress({ ...address, host: newHost }) : word
      })
    const nodes = this.#nodes()
    for (const { settings: newest } of newestOfGroups(nodes)) {
      for (const { path, settings } of nodes.filter((node) => node.settings['brokerName'] === newest['brokerName'])) {
        if (settings['brokerIP1'] === oldHost) continue
        const changes = { namesrvAddr: moved(settings['namesrvAddr'] ?? ''), dLegerPeers: newest['dLegerPeers'] ?? '' }
        this.#edit(path, (file) => withSettings(file, changes))
      }
    }
    for (const directory of ['admin', ...new Set(nodes.map(({ host }) => `hosts/${host}`))]) {
      for (const name of namesIn(join(this.#root, directory)).filter((each) => /^env\.|\.env$/.test(each))) {
        this.#edit(join(this.#root, directory, name), (file) =>
          Buffer.from(file.toString('latin1').replace(/NAMESRV_ADDR.*/, moved), 'latin1'),
        )
      }
    }
    return moved(nodes[0].settings['namesrvAddr'] ?? '')
  }

  #edit(path: string, change: (file: Buffer) => Buffer): void {
    const file = readFileSync(path)
    const changed = change(file)
    if (changed.equals(file)) return
    nodeTextFiles.write(path, changed)
    this.#record(path)
  }

  #record(path: string): void {
    const name = relative(this.#root, path).replaceAll('\\', '/')
    if (!this.written.includes(name)) this.written.push(name)
  }

  #checkDistinct(hosts: readonly string[]): void {
    const stableHost = this.#stableAddress?.host
    if (stableHost !== undefined && hosts.some((host) => isSameHost(host, stableHost))) {
      throw refused(`${stableHost} is both a host and the stable address, which must outlive any host: choose another`)
    }
  }

  /** The newest nodes come first, because their files list the current members. @throws if there is none. */
  #nodes(): [NodeFile, ...NodeFile[]] {
    const parent = join(this.#root, 'hosts')
    const hosts = namesIn(parent).filter((host) => statSync(join(parent, host)).isDirectory())
    const nodes = hosts.flatMap((host) =>
      namesIn(join(parent, host)).flatMap((name) => {
        if (!name.endsWith('.properties')) return []
        const path = join(parent, host, name)
        const { entries } = meantSettings(brokerKeys, parseProperties(readFileSync(path, 'utf8'), path))
        const settings: Settings = Object.fromEntries(entries.map(({ key, value }) => [key, value]))
        const members = peerAddresses.fromText(settings['dLegerPeers'] ?? '')
        return members === undefined || settings['brokerName'] === undefined ? [] : [{ path, host, settings, members }]
      }),
    )
    const newestId = ({ members }: NodeFile): number => Math.max(...members.map(({ id }) => idNumber(id)))
    const [newest, ...others] = nodes.toSorted((a, b) => newestId(b) - newestId(a))
    if (newest === undefined) {
      throw refused(`${this.#root} is not an output directory of "raftmq init": name one with --out`)
    }
    return [newest, ...others]
  }

  #clusterOf({ host, settings }: NodeFile): ClusterSettings {
    const secretPath = join(this.#root, 'hosts', host, 'cluster.secret')
    const missing = ['namesrvAddr', 'clusterSecretFile', 'storePathRootDir'].find((key) => settings[key] === undefined)
    if (missing !== undefined) throw refused(`the file of ${settings['brokerName']} on ${host} does not set ${missing}`)
    if (!existsSync(secretPath)) throw refused(`${secretPath} does not exist: copy it from a host`)
    return {
      namesrvAddr: settings['namesrvAddr'] ?? '',
      secret: readFileSync(secretPath, 'utf8'),
      metricsToken: settings['metricsPromExporterToken'],
      configDir: parentOf(settings['clusterSecretFile']),
      dataDir: parentOf(settings['storePathRootDir']),
      tls: pick(settings, (key) => key.startsWith('tls.')),
      stableAddress: this.#stableAddress,
      // A new group joins the cluster of whichever group this names.
      brokers: { metadataBrokerName: settings['brokerName'] ?? '', ...pick(settings, (key) => CLUSTER_KEY.test(key)) },
    }
  }

  /** The name of the host's directory, if it has one. */
  #spelling(host: string): string {
    return this.#certificates.holder('node', host).name
  }

  #checkAbsent(host: string, brokerName: string): void {
    const path = join(this.#root, 'hosts', host, `${brokerName}.properties`)
    if (!existsSync(path)) return
    throw refused(
      `${path} exists. If that node only lost its disk or machine, install the existing files and start it with an empty data directory`,
    )
  }

  /**
   * Writes what these hosts lack. New certificates also get the names that all others have, such as a load balancer's.
   */
  async #addHosts(cluster: ClusterSettings, hosts: readonly string[], names: readonly string[]): Promise<void> {
    if (usesTls(cluster)) await this.#addCertificates(hosts, names)
    for (const host of hosts) {
      for (const [name, text] of Object.entries(hostFiles(cluster, host, hosts))) {
        const path = `hosts/${host}/${name}`
        if (!existsSync(join(this.#root, path))) this.write(path, text)
      }
    }
  }

  async #addCertificates(hosts: readonly string[], names: readonly string[]): Promise<void> {
    const directory = this.#certificates
    const existing = directory
      .holders()
      .filter(({ usage }) => usage === 'node')
      .map(({ name, certPath }) => ({ host: name, certificate: readCertificates(certPath)[0] }))
    for (const { host, certificate } of existing.filter((other) => hosts.includes(other.host))) {
      const missing = [host, ...names].filter(
        (name) => !hasAltName(certificate, name) && !namesOf(certificate).includes(name),
      )
      if (missing.length === 0) continue
      throw refused(
        `the certificate of ${host} lacks a name: run "raftmq cert renew --dir ${commandWord(this.#root)} --host ${host} --add-names ${missing.join(',')}" first`,
      )
    }
    const [first = [], ...others] = existing.map(({ host, certificate }) =>
      namesOf(certificate).filter((name) => !isSameHost(name, host)),
    )
    const shared = first.filter((name) => others.every((list) => list.includes(name)))
    const validity = { nowMs: this.#nowMs, days: CERTIFICATE_DAYS }
    const holders = hosts.map((host) => directory.holder('node', host)).filter(({ certPath }) => !existsSync(certPath))
    const paths = await Promise.all(holders.map((holder) => directory.issue(holder, [...names, ...shared], validity)))
    for (const path of paths.flat()) this.#record(path)
  }

  #writeNode(host: string, settings: Settings): void {
    this.write(`hosts/${host}/${settings['brokerName']}.properties`, propertiesText(settings))
  }
}
