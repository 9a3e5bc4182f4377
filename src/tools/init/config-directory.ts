/**
 * The output directory of `raftmq init`: `hosts/<host>/…` for each host, and `admin/…` for the operator. Files are only
 * ever added. New groups and nodes take their settings from the existing files, including the operator's edits.
 */
import { randomBytes } from 'node:crypto'
import { existsSync, readFileSync, statSync } from 'node:fs'
import { join, relative } from 'node:path'
import {
  formatAddress,
  parseAddress,
  type PeerAddress,
  peerAddresses,
} from '../../broker/foundation/config/options-values.ts'
import { createPrivateFile } from '../../lib/directories.ts'
import { defineErrors } from '../../lib/errors.ts'
import { parseProperties } from '../../lib/properties.ts'
import { hasAltName } from '../../net/tls/chain.ts'
import { CA_DAYS, CERTIFICATE_DAYS, namesOf } from '../certificates/authority.ts'
import { CertificateDirectory, isSameHost, namesIn, readCertificates } from '../certificates/directory.ts'
import {
  anyAddress,
  CLIENT_PORT,
  type ClusterSettings,
  hostFiles,
  nodeSettings,
  PEER_PORT,
  PORT_STEP,
  propertiesText,
  type Settings,
  usesTls,
} from './host-files.ts'

export const initErrors = defineErrors({
  INIT_REFUSED: {
    doc: 'The directory of `raftmq init` does not fit the request: for example, the group or node already exists. No file was changed.',
    retriable: false,
  },
})

export const ADMIN_USER = 'admin'
export const MEMBERS_MAX = 7

export interface ClusterPlan {
  /** Each host runs a name server and one node of every group. */
  readonly hosts: readonly string[]
  readonly groups: number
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

/** The properties file of a broker node. */
interface NodeFile {
  readonly host: string
  readonly settings: Settings
  readonly members: readonly PeerAddress[]
}

/** The settings that a new group shares with the existing ones. */
const CLUSTER_KEY =
  /^(?:brokerClusterName|auth(?:entication|orization)\w+|initAuthenticationUser|innerClientAuthenticationCredentials)$/
/** The settings that a new node must not copy from another member. */
const NODE_KEY = /^(?:brokerId|brokerIP2|bindAddress|raftListen|raftPeerAddresses|raftAdvertisedPort)$/

const refused = (message: string): Error => initErrors.create('INIT_REFUSED', message)
const idNumber = (id = ''): number => Number(id.slice(1))
const pick = (settings: Settings, matches: (key: string) => boolean): Settings =>
  Object.fromEntries(Object.entries(settings).filter(([key]) => matches(key)))
const parentOf = (path = ''): string => path.replace(/[\\/][^\\/]*$/, '')
const portOf = ({ settings }: NodeFile): number => Number(settings['listenPort'] ?? CLIENT_PORT)

export class ConfigDirectory {
  /** The files written so far, relative to the directory. */
  readonly written: string[] = []
  readonly #root: string
  readonly #certificates: CertificateDirectory
  readonly #nowMs: number
  /** More names for the certificates of the hosts, such as a stable address. */
  readonly #tlsNames: readonly string[]

  constructor(root: string, options: { readonly nowMs: number; readonly tlsNames?: readonly string[] | undefined }) {
    this.#root = root
    this.#certificates = new CertificateDirectory(root)
    this.#nowMs = options.nowMs
    this.#tlsNames = options.tlsNames ?? []
  }

  write(path: string, text: string): void {
    createPrivateFile(join(this.#root, path), text)
    this.written.push(path)
  }

  async createCluster(plan: ClusterPlan): Promise<{ readonly namesrvAddr: string; readonly groups: string[] }> {
    if (namesIn(this.#root).length > 0) {
      throw refused(
        `${this.#root} is not empty and may hold the secrets of a running cluster: choose another --out, or use --add-group or --add-node`,
      )
    }
    const { hosts, configDir } = plan
    const password = randomBytes(24).toString('base64url')
    const groups = Array.from({ length: plan.groups }, (_, index) => `broker-${String.fromCodePoint(97 + index)}`)
    const tls = {
      'tls.server.mode': 'enforcing',
      'tls.server.certPath': `${configDir}/node.pem`,
      'tls.server.keyPath': `${configDir}/node.key`,
      'tls.server.trustCertPath': `${configDir}/ca.pem`,
    }
    const cluster: ClusterSettings = {
      ...plan,
      namesrvAddr: hosts.map((host) => formatAddress({ host, port: 9876 })).join(';'),
      secret: `${randomBytes(32).toString('hex')}\n`,
      tls: plan.tls ? tls : {},
      brokers: {
        metadataBrokerName: 'broker-a',
        authenticationEnabled: 'true',
        authorizationEnabled: 'true',
        initAuthenticationUser: JSON.stringify({ username: ADMIN_USER, password }),
      },
    }
    this.write('admin/password', `${password}\n`)
    if (plan.tls) {
      await this.#certificates.createAuthority({ nowMs: this.#nowMs, days: CA_DAYS })
      this.written.push('admin/ca.pem', 'admin/ca.key')
    }
    await this.#addHosts(cluster, hosts, this.#tlsNames)
    for (const [position, brokerName] of groups.entries()) {
      const group = { brokerName, hosts, position, sharesHosts: groups.length > 1 }
      for (const [index, host] of hosts.entries()) this.#writeNode(host, nodeSettings(cluster, group, index))
    }
    return { namesrvAddr: cluster.namesrvAddr, groups }
  }

  /** Without `requested`, the group runs on the current hosts of the newest group. */
  async addGroup(brokerName: string, requested: readonly string[] | undefined) {
    const nodes = this.#nodes()
    const isTaken = nodes.some(({ settings }) => settings['brokerName']?.toLowerCase() === brokerName.toLowerCase())
    if (isTaken || brokerName.toLowerCase() === 'namesrv') {
      throw refused(`the name ${brokerName} is already used in ${this.#root}: choose another, or use --add-node`)
    }
    const model = nodes.reduce((newest, node) => (portOf(node) > portOf(newest) ? node : newest))
    const hosts = (requested ?? model.members.map(({ host }) => host)).map((host) => this.#spelling(host))
    // Ports are unique in the cluster, so that a node can later move to any host.
    const used = nodes.flatMap((node) => [
      portOf(node) - CLIENT_PORT,
      ...node.members.map(({ port }) => port - PEER_PORT),
    ])
    let position = 0
    while (used.some((step) => Math.abs(step - position * PORT_STEP) < PORT_STEP)) position++
    const sharesHosts = nodes.some(({ host }) => hosts.includes(host))
    const cluster = this.#clusterOf(model)
    for (const host of hosts) this.#checkAbsent(host, brokerName)
    await this.#addHosts(cluster, hosts, this.#tlsNames)
    const group = { brokerName, hosts, position, sharesHosts }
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

  /** The newest nodes come first, because their files list the current members. @throws if there is none. */
  #nodes(): NodeFile[] {
    const parent = join(this.#root, 'hosts')
    const hosts = namesIn(parent).filter((host) => statSync(join(parent, host)).isDirectory())
    const nodes = hosts.flatMap((host) =>
      namesIn(join(parent, host)).flatMap((name) => {
        if (!name.endsWith('.properties')) return []
        const path = join(parent, host, name)
        const { entries } = parseProperties(readFileSync(path, 'utf8'), path)
        const settings: Settings = Object.fromEntries(entries.map(({ key, value }) => [key, value]))
        const members = peerAddresses.fromText(settings['dLegerPeers'] ?? '')
        return members === undefined || settings['brokerName'] === undefined ? [] : [{ host, settings, members }]
      }),
    )
    if (nodes.length === 0)
      throw refused(`${this.#root} is not an output directory of "raftmq init": name one with --out`)
    const newestId = ({ members }: NodeFile): number => Math.max(...members.map(({ id }) => idNumber(id)))
    return nodes.toSorted((a, b) => newestId(b) - newestId(a))
  }

  #clusterOf({ host, settings }: NodeFile): ClusterSettings {
    const secretPath = join(this.#root, 'hosts', host, 'cluster.secret')
    const missing = ['namesrvAddr', 'clusterSecretFile', 'storePathRootDir'].find((key) => settings[key] === undefined)
    if (missing !== undefined) throw refused(`the file of ${settings['brokerName']} on ${host} does not set ${missing}`)
    if (!existsSync(secretPath)) throw refused(`${secretPath} does not exist: copy it from a host`)
    return {
      namesrvAddr: settings['namesrvAddr'] ?? '',
      secret: readFileSync(secretPath, 'utf8'),
      configDir: parentOf(settings['clusterSecretFile']),
      dataDir: parentOf(settings['storePathRootDir']),
      tls: pick(settings, (key) => key.startsWith('tls.')),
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

  /** Writes what these hosts lack. New certificates also get the names that all others have, such as a load balancer's. */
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
        `the certificate of ${host} lacks a name: run "raftmq cert renew --dir ${this.#root} --host ${host} --add-names ${missing.join(',')}" first`,
      )
    }
    const [first = [], ...others] = existing.map(({ host, certificate }) =>
      namesOf(certificate).filter((name) => !isSameHost(name, host)),
    )
    const shared = first.filter((name) => others.every((list) => list.includes(name)))
    const validity = { nowMs: this.#nowMs, days: CERTIFICATE_DAYS }
    const holders = hosts.map((host) => directory.holder('node', host)).filter(({ certPath }) => !existsSync(certPath))
    const paths = await Promise.all(holders.map((holder) => directory.issue(holder, [...names, ...shared], validity)))
    this.written.push(...paths.flat().map((path) => relative(this.#root, path).replaceAll('\\', '/')))
  }

  #writeNode(host: string, settings: Settings): void {
    this.write(`hosts/${host}/${settings['brokerName']}.properties`, propertiesText(settings))
  }
}
