/**
 * Mirrors of another cluster's topics (docs/operations/mirroring.md). Each broker group runs its own part of a mirror.
 */
import type { Contract, ResultOf } from '../../../domain/contracts/contract.ts'
import { mirrorContracts, MirrorState, type SourceAccess } from '../../../domain/contracts/mirrors.ts'
import { present } from '../../../lib/assert.ts'
import { errorMessage } from '../../../lib/errors.ts'
import { describeFindings, type Finding, type FindingKind } from '../../../domain/migration-findings.ts'
import { clientErrors } from '../../core/errors.ts'
import { compareText } from '../../core/message-queue.ts'
import type { BrokerGroup } from '../../core/topic-route.ts'
import { applyToEach } from '../base/apply-to-each.ts'
import { isUnsupported } from '../base/change-clusters.ts'
import { changeGroups, readGroups, type Unavailable } from '../base/change-groups.ts'
import type { AdminConnection, BrokerSelector } from '../base/connection.ts'

export interface MirrorOptions {
  readonly name: string
  readonly source: SourceAccess
  /** Names, or prefixes followed by `*`. */
  readonly topics: readonly string[]
  /** By a broker of the source, the group that copies it. The default is the group of the same name. */
  readonly groups?: Readonly<Record<string, string>> | undefined
  /** Whether topics that already have messages here become read-only and are continued. */
  readonly adopts?: boolean | undefined
  /** Only changes a mirror. Default: it is created if necessary. */
  readonly mustExist?: boolean | undefined
  /** The kinds of findings that the caller accepts, so that they do not block the operation. */
  readonly accepted?: readonly FindingKind[] | undefined
}

export type GroupMirror = MirrorState & { readonly broker: string }

type Listed = ResultOf<typeof mirrorContracts.listMirrors>

export interface MirrorListing {
  /** Sorted by name, then by broker group. */
  readonly mirrors: readonly GroupMirror[]
  /** The topics that the promotion of a standby has closed here. `topics` are the first of them. */
  readonly fences: readonly (Listed['fences'][number] & { readonly broker: string })[]
  /** The groups that could not be asked. */
  readonly unavailable: readonly Unavailable[]
}

/** The group may have to read the tables of the source. */
const PATIENT = { timeoutMs: 60_000 }
/** A rehearsal reads every pending message, and every timer that RocketMQ has retained. */
const REHEARSAL = { timeoutMs: 3_600_000 }
/** The findings that affect the copy at once. The others matter only to a promotion. */
const BLOCKING: ReadonlySet<FindingKind> = new Set(['access-control', 'retention'])

const rejected = (message: string): Error => clientErrors.create('CLIENT_REJECTED', message)

export class MirrorAdmin {
  readonly #connection: AdminConnection
  readonly #selector: BrokerSelector

  constructor(connection: AdminConnection, selector: BrokerSelector = {}) {
    this.#connection = connection
    this.#selector = selector
  }

  /**
   * Creates a mirror or replaces its definition, and returns the groups that run it and the findings that would block
   * its promotion. It is safe to repeat.
   * @throws `CLIENT_REJECTED`, with nothing changed, unless every selected topic can be copied from every broker that
   * has it.
   */
  async create({ name, source, topics, groups: named = {}, adopts = false, accepted = [], mustExist }: MirrorOptions) {
    const holders = mustExist === true ? (await this.parts(name)).map(({ broker }) => broker) : []
    const groups = await this.#connection.brokersOf(this.#selector)
    const inspect = (group: BrokerGroup, sourceBroker?: string) =>
      this.#connection.call(
        group,
        mirrorContracts.inspectMirrorSource,
        { name, source, topics, adopts, sourceBroker },
        PATIENT,
      )
    const brokers = await inspect(present(groups[0], 'a broker group'))
    const names = brokers.map(({ brokerName }) => brokerName)
    const targets = new Map<string, BrokerGroup>()
    const obstacles = Object.keys(named).flatMap((one) =>
      names.includes(one) ? [] : `the source has no broker ${one}`,
    )
    for (const { brokerName, topics: matched, error } of brokers) {
      const wanted = Object.hasOwn(named, brokerName) ? named[brokerName] : undefined
      const isTaken = wanted === undefined && Object.values(named).includes(brokerName)
      const group = isTaken ? undefined : groups.find((one) => one.brokerName === (wanted ?? brokerName))
      if (error !== undefined) obstacles.push(`broker ${brokerName} of the source cannot be read: ${error}`)
      else if (group !== undefined && [...targets.values()].includes(group)) {
        obstacles.push(`${group.brokerName} can copy only one broker of the source`)
      } else if (group !== undefined) targets.set(brokerName, group)
      else if (matched.length > 0 || wanted !== undefined) {
        obstacles.push(
          `no group copies broker ${brokerName} of the source; start a group named ${wanted ?? brokerName}, or choose one with --map ${brokerName}=GROUP`,
        )
      }
    }
    const unmatched = topics.filter((pattern) => !brokers.some((broker) => broker.topics.includes(pattern)))
    if (obstacles.length === 0) {
      for (const topic of unmatched) {
        if (!topic.endsWith('*')) obstacles.push(`the source has no topic ${topic} that can be mirrored`)
      }
    }
    if (obstacles.length === 0 && targets.size === 0) {
      obstacles.push(
        `no group has the name of a broker of the source (${names.join(', ') || 'none is registered'}); use --map`,
      )
    }
    const open = new Map<string, Finding>()
    for (const [brokerName, group] of obstacles.length === 0 ? targets : []) {
      const inspected = (await inspect(group, brokerName)).find((one) => one.brokerName === brokerName)
      obstacles.push(...(inspected?.obstacles ?? []))
      for (const finding of inspected?.findings ?? []) {
        if (!accepted.includes(finding.kind)) open.set(finding.message, finding)
      }
    }
    if (obstacles.length > 0) throw rejected(`cannot create mirror ${name}: ${[...new Set(obstacles)].join('; ')}`)
    const findings = [...open.values()]
    const blocking = findings.filter(({ kind }) => BLOCKING.has(kind))
    if (blocking.length > 0) throw rejected(`cannot create mirror ${name}: ${describeFindings(blocking)}`)
    const copies = await applyToEach(
      Array.from(targets, ([sourceBroker, group]) => {
        const otherBrokers = [...targets.keys()].filter((other) => other !== sourceBroker)
        // `mustExist` applies only to groups that already run a part of the mirror. Another group gets a new part when
        // the source has gained a broker.
        const condition = holders.includes(group.brokerName) ? { mustExist } : {}
        const request = { name, source, sourceBroker, otherBrokers, topics, adopts, ...condition }
        const set = () => this.#connection.call(group, mirrorContracts.setMirror, request, PATIENT)
        return [group.brokerName, () => set().then(() => ({ broker: group.brokerName, sourceBroker }))] as const
      }),
    )
    return { copies, unmatched, findings }
  }

  /** Stock brokers are left out. */
  async list(name?: string): Promise<MirrorListing> {
    const { results, unavailable } = await readGroups(this.#connection, this.#selector, (group) =>
      this.#connection.call(group, mirrorContracts.listMirrors, {}),
    )
    const named = <Row extends { readonly name: string }>(rowsOf: (listing: Listed) => readonly Row[]) =>
      results
        .flatMap((listing) => rowsOf(listing).map((row) => ({ broker: listing.broker, ...row })))
        .filter((row) => row.name === (name ?? row.name))
        .sort((a, b) => compareText(a.name, b.name))
    return {
      mirrors: named(({ mirrors }) => mirrors),
      fences: named(({ fences }) => fences),
      unavailable: unavailable.filter(({ error }) => !isUnsupported(error)),
    }
  }

  /** What would block a promotion, each with the name of its group. */
  async obstacles(name: string, accepted: readonly FindingKind[] = []): Promise<string[]> {
    const found = await this.#inEach(mirrorContracts.checkMirrorPromotion, { name, accepted }, REHEARSAL)
    return found.flatMap(({ broker, result }) => result.map((obstacle) => `${broker}: ${obstacle}`))
  }

  /** Begins the promotion in every group, and returns their names. `list` shows how it goes on. */
  async promote(name: string, force: boolean): Promise<string[]> {
    return (await this.#inEach(mirrorContracts.promoteMirror, { name, force })).map(({ broker }) => broker)
  }

  async cancel(name: string): Promise<string[]> {
    return (await this.#inEach(mirrorContracts.cancelMirrorPromotion, { name })).map(({ broker }) => broker)
  }

  /** Returns the number of stopped queues, and of the messages that are discarded here. */
  async resync(name: string, options: { readonly topic?: string | undefined; readonly isDryRun: boolean }) {
    const results = await this.#inEach(mirrorContracts.resyncMirror, { name, ...options })
    const sum = (key: 'queues' | 'messages'): number => results.reduce((total, { result }) => total + result[key], 0)
    return { queues: sum('queues'), messages: sum('messages') }
  }

  /** Returns the mirror as it was. */
  async delete(name: string): Promise<readonly GroupMirror[]> {
    const { mirrors } = await this.list(name)
    await this.#inEach(mirrorContracts.deleteMirror, { name })
    return mirrors
  }

  /** In a source: opens the topics that the mirror `name` has fenced. Returns their number, counted in each group. */
  async unfence(name: string): Promise<number> {
    const opened = await changeGroups(this.#connection, this.#selector, (group) =>
      this.#connection.call(group, mirrorContracts.unfenceTopics, { name }, PATIENT),
    )
    return opened.reduce((sum, { result }) => sum + result, 0)
  }

  /** The parts of a mirror. Rejects unless every group responds, because one that does not may run a part. */
  async parts(name: string): Promise<readonly GroupMirror[]> {
    const { mirrors, unavailable } = await this.list(name)
    const [first] = unavailable
    if (first !== undefined) {
      throw clientErrors.create(
        'CLIENT_NO_LEADER',
        `${first.broker} cannot be asked about mirror ${name}: ${errorMessage(first.error)}; to go on without it, name another group with --broker`,
      )
    }
    if (mirrors.length === 0) throw rejected(`there is no mirror ${name}; see raftmq mirror status`)
    return mirrors
  }

  async #inEach<Input extends { readonly name: string }, Result>(
    contract: Contract<Input, Result>,
    request: NoInfer<Input>,
    options = PATIENT,
  ) {
    const mirrors = await this.parts(request.name)
    return applyToEach(
      mirrors.map(({ broker }) => {
        const call = async () => ({ broker, result: await this.#connection.call(broker, contract, request, options) })
        return [broker, call] as const
      }),
    )
  }
}
