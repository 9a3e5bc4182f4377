/**
 * Changes cluster-wide rows through random nodes of all groups. Checks that no group undoes a change, that every
 * acknowledged change ends up in every group, and that the metadata has a single history.
 */
import { present } from '../../src/lib/assert.ts'
import { errorMessage } from '../../src/lib/errors.ts'
import { type Guard, isCount, isString, shape } from '../../src/lib/guards.ts'
import { Register } from '../../testkit/checkers/register.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import type { ClientHost } from '../node/client-host.ts'
import type { Cluster } from '../node/cluster.ts'
import { pick } from '../node/faults.ts'
import { addressOf, type Machine, nameOf } from '../node/machine.ts'
import type { Operator } from './operator.ts'
import { ACL_USER, call, createUser, type RowKind, rowKinds, type Send, senderTo } from './row-kinds.ts'

const View = shape({ clusterId: isString, metadataGroup: isString, epoch: isCount })
const Digest = shape({ version: isCount, digest: isString })
/** A row is changed only a few times, because a later change would hide the loss of an earlier one. */
const WRITES_PER_ROW = 3
const WRITE_PAUSE_MS = 700
const READ_PAUSE_MS = 150

interface Rows {
  readonly label: string
  readonly kind: RowKind
  /** By name. */
  readonly registers: Map<string, Register>
}

export class MetadataWorkload {
  readonly #cluster: Cluster
  readonly #host: ClientHost
  readonly #operator: Operator
  readonly #rows: readonly Rows[] = Object.entries(rowKinds).map(([label, kind]) => ({
    label,
    kind,
    registers: new Map(),
  }))
  /** What all nodes must agree on, such as the digest of a version, and the node that reported it first. */
  readonly #facts = new Map<string, { readonly value: string; readonly witness: string }>()
  /** By group: the latest term in which its rows were read. */
  readonly #terms = new Map<string, number>()
  #writers: readonly Promise<void>[] = []
  #isStopped = false
  #latest = { epoch: -1, metadataGroup: '' }

  constructor(cluster: Cluster, host: ClientHost, operator: Operator) {
    this.#cluster = cluster
    this.#host = host
    this.#operator = operator
  }

  /** As of the highest epoch that a node has reported. Empty before the first report. */
  get metadataGroup(): string {
    return this.#latest.metadataGroup
  }

  async prepare(): Promise<void> {
    await this.#host.retryForever(async () => {
      const send = this.#senderTo(this.#operator.randomMachine())
      if ((await rowKinds['user']?.list(send))?.has(ACL_USER) !== true) await createUser(send, ACL_USER)
    })
  }

  start(): void {
    this.#writers = this.#rows.map((rows) => this.#write(rows))
    void this.#watch()
  }

  /** Resolves when the last change has completed. */
  async stop(): Promise<void> {
    this.#isStopped = true
    await Promise.all(this.#writers)
  }

  /** Resolves once every group has accepted a change and all nodes have the same version. */
  async waitForAgreement(): Promise<void> {
    const host = this.#host
    const machines = this.#operator.machines
    for (const group of this.#operator.groups) {
      const send = this.#senderTo(pick(this.#cluster.machinesOf(group), host.random))
      await host.retryForever(() => present(rowKinds['quota'], 'a kind').set(send, 'probe', 1))
    }
    await host.retryForever(async () => {
      const versions = await Promise.all(machines.map((machine) => this.#compareHistory(machine)))
      if (new Set(versions).size > 1) throw new Error('the versions differ')
    })
  }

  /** Checks the final rows of the group of `machine`. */
  async check(machine: Machine): Promise<void> {
    for (const { label, kind, registers } of this.#rowsOf(machine)) {
      const values = await this.#host.retryForever(() => kind.list(this.#senderTo(machine)))
      for (const [name, register] of registers) {
        const value = values.get(name)
        if (register.mayEndAs(value)) continue
        const text = `${label} ${name} ends as ${value ?? 'none'} on ${nameOf(machine)} after the writes ${String(register)}`
        throw new Violation('metadata', text)
      }
    }
  }

  #rowsOf({ brokerName }: Machine): readonly Rows[] {
    return this.#rows.filter(({ kind }) => kind.isForActiveGroups !== true || this.#operator.isSteady(brokerName))
  }

  #senderTo(machine: Machine): Send {
    return senderTo(this.#host.invoke, addressOf(machine))
  }

  async #write({ label, kind, registers }: Rows): Promise<void> {
    const { random } = this.#host
    while (!this.#isStopped) {
      const name = `${label}${registers.size}`
      const register = new Register()
      registers.set(name, register)
      const count = random.integer(1, WRITES_PER_ROW)
      for (let write = 1; write <= count && !this.#isStopped; write++) {
        const value = write > 1 && random.next() < 0.4 ? undefined : (kind.constant ?? write)
        const machine = this.#operator.randomMachine()
        const send = this.#senderTo(machine)
        const acknowledged = register.begin(value)
        const change = `${name}=${value ?? 'none'} through ${nameOf(machine)}`
        this.#cluster.log(`${change} is requested`)
        try {
          await (value === undefined ? kind.delete(send, name) : kind.set(send, name, value))
          acknowledged()
          this.#cluster.counts.add('metadata changed')
          this.#cluster.log(`${change} is acknowledged`)
        } catch (error) {
          this.#cluster.log(`${change} fails: ${errorMessage(error)}`)
        }
        await this.#host.sleep(random.next() * WRITE_PAUSE_MS)
      }
    }
  }

  async #watch(): Promise<void> {
    while (!this.#isStopped) {
      await this.#host.sleep(READ_PAUSE_MS)
      const machine = this.#operator.randomMachine()
      await this.#compareHistory(machine)
        .then(() => this.#readLeader(machine))
        .catch(() => undefined)
    }
  }

  /**
   * Two groups that accepted changes at the same time would give one version two digests. Returns the version of
   * `machine`.
   */
  async #compareHistory(machine: Machine): Promise<number> {
    const send = this.#senderTo(machine)
    const { clusterId, epoch, metadataGroup } = checked(View, await call(send, 'describeCluster'))
    const { version, digest } = checked(Digest, await call(send, 'digestClusterMetadata'))
    if (clusterId === '' || version === 0) return 0
    if (epoch >= this.#latest.epoch) this.#latest = { epoch, metadataGroup }
    this.#agree(machine, 'the cluster id', clusterId)
    this.#agree(machine, `the metadata group of epoch ${epoch}`, metadataGroup)
    this.#agree(machine, `the digest of version ${version}`, digest)
    return version
  }

  #agree(machine: Machine, what: string, value: string): void {
    const known = this.#facts.get(what) ?? { value, witness: nameOf(machine) }
    this.#facts.set(what, known)
    if (known.value === value) return
    const text = `${what} is ${known.value} on ${known.witness}, but ${value} on ${nameOf(machine)}`
    this.#cluster.fail(new Violation('metadata', text))
  }

  /** A ready leader has applied everything that the leaders of earlier terms had, so its rows must not be older. */
  async #readLeader(machine: Machine): Promise<void> {
    const { brokerName, process: running } = machine
    const termOf = (): number => {
      const status = machine.process === running ? running?.broker?.status : undefined
      return status?.role === 'leader' && status.isReady ? status.term : -1
    }
    const term = termOf()
    if (term < (this.#terms.get(brokerName) ?? 0)) return
    const { label, kind, registers } = pick(this.#rowsOf(machine), this.#host.random)
    const values = await kind.list(this.#senderTo(machine))
    if (termOf() !== term) return
    this.#terms.set(brokerName, term)
    for (const [name, register] of registers) {
      const value = values.get(name)
      if (register.read(brokerName, value)) continue
      const text = `${label} ${name} went back to ${value ?? 'none'} on ${nameOf(machine)} after the writes ${String(register)}`
      this.#cluster.fail(new Violation('metadata', text))
    }
  }
}

function checked<T>(guard: Guard<T>, value: unknown): T {
  if (!guard(value)) throw new TypeError(`unexpected result ${JSON.stringify(value)}`)
  return value
}
