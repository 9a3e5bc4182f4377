/**
 * What a leader does to keep its group in the cluster: founding or joining it, registering its addresses, catching up,
 * and resuming as the metadata group after a restore. Every step can be interrupted and repeated by the next leader.
 */
import { isDeepStrictEqual } from 'node:util'
import { controlsAccess } from '../config/options-access.ts'
import { brokerError } from '../common/errors.ts'
import type { InTerm } from '../tasks/terms.ts'
import { brokerGroupCommands } from './broker-groups.ts'
import { clusterCommands } from './cluster-state.ts'
import { decide, type Holder, holdersIn } from './founding.ts'
import { GroupContacts, NOTIFY_TIMEOUT_MS, type Statuses } from './group-contacts.ts'
import { compareEpochs, MetadataCopier, type MetadataCopierDeps } from './metadata-copier.ts'
import { clusterOperations } from './operations.ts'
import type { GroupAddresses, Position } from './shapes.ts'
import type { Standing, StandingDeps } from './standing.ts'

export interface GroupListing {
  /** The broker groups of this `brokerClusterName` that any name server lists. */
  readonly names: readonly string[]
  /** How many of the name servers have responded. */
  readonly responded: 'all' | 'some' | 'none'
}

export interface ClusterMembershipDeps extends MetadataCopierDeps, StandingDeps {
  readonly standing: Standing
  readonly addresses: () => Promise<GroupAddresses>
  readonly listGroups: () => Promise<GroupListing>
}

/** Running groups register with a restarted name server within half a second. */
const LISTING_SETTLE_MS = 2_000
/** How long a new master waits for listed groups that it cannot reach. It is much longer than an election. */
const FOUNDING_WAIT_MS = 15_000

export const unavailable = (message: string): Error => brokerError('BROKER_METADATA_UNAVAILABLE', message)

const refused = (reason: string): Error => brokerError('BROKER_ILLEGAL_OPERATION', reason)

export class ClusterMembership {
  readonly contacts: GroupContacts
  readonly copier: MetadataCopier
  readonly #deps: InTerm<ClusterMembershipDeps>
  readonly #standing: Standing
  readonly #name: string
  /** The time since which this group has been unable to found a cluster, because a listed group does not respond. */
  #blockedSinceMs: number | undefined
  /**
   * The monotonic time from which the name servers can be assumed to list every running group. Undefined as long as
   * every name server has responded to every listing, in which case there is no need to wait.
   */
  #listingSettledMs: number | undefined

  constructor(deps: InTerm<ClusterMembershipDeps>) {
    this.#deps = deps
    this.#name = deps.identity.brokerName
    this.#standing = deps.standing
    this.copier = new MetadataCopier(deps, () => deps.standing.status)
    this.contacts = new GroupContacts(deps, deps.standing)
  }

  /**
   * Brings this group's metadata up to date. Normally only the metadata group is asked; with `asksAll`, every group is,
   * in case one is newer.
   */
  async refresh(asksAll: boolean): Promise<void> {
    const { clusterState } = this.#deps
    if (clusterState.generation === undefined) await this.#bootstrap()
    const source = clusterState.position?.metadataGroup ?? this.#name
    if (clusterState.ownState === 'removed') return
    let statuses = await this.contacts.survey(
      asksAll || source === this.#name ? [source, ...this.#standing.others] : [source],
    )
    if (source !== this.#name && !asksAll && statuses.get(source)?.isSource !== true) {
      statuses = await this.contacts.survey(this.#standing.others)
    }
    await this.#catchUp(statuses)
    const current = clusterState.position?.metadataGroup ?? source
    if (this.#standing.isSource || this.#standing.status.isRemoved) return
    if (current === this.#name) return this.#resume(statuses)
    if (this.contacts.lastStatus(current)?.isSource !== true || this.contacts.hasLeft(current)) {
      throw unavailable(`the metadata group ${current} ${this.contacts.silenceOf(current)}`)
    }
  }

  /** Updates this group's row if it is outdated, which also ends the state `joining`. */
  async register(): Promise<void> {
    const { clusterState, brokerGroups } = this.#deps
    const addresses = await this.#deps.addresses()
    const { position, generation, ownState } = clusterState
    if (position === undefined || generation === undefined || ownState === 'removed') return
    const row = brokerGroups.get(this.#name)
    if (row !== undefined && ownState !== 'joining' && isDeepStrictEqual(row, { ...row, ...addresses })) return
    await this.#registerAt(position, addresses, generation)
    await this.#catchUp(await this.contacts.survey([position.metadataGroup]))
  }

  /**
   * In the metadata group: looks for groups that have founded a separate cluster with the same name. If this cluster
   * has never changed, this group may join the other cluster. Otherwise it records the conflict.
   */
  async checkStrangers(): Promise<void> {
    const { clusterState, otherGroups, listGroups, proposals, log } = this.#deps
    const { names, responded } = await listGroups()
    const statuses = await this.contacts.survey(names.filter((name) => !otherGroups.isForeign(name)))
    this.contacts.retain([...names, ...this.#standing.others])
    const { position, isPristine, conflicts } = clusterState
    if (position === undefined || !this.#standing.isSource || responded === 'none') return
    const strangers = holdersIn(statuses).filter(
      (other) => other.position.clusterId !== position.clusterId && !other.status.isRemoved,
    )
    if (isPristine) {
      const holder = strangers.find(({ name, status }) => !status.isPristine || name < this.#name)
      if (holder === undefined) return
      log.warn({ brokerName: holder.name }, 'another group already has a cluster, which this group now joins')
      return this.join(holder, position.stamp)
    }
    const found = strangers.flatMap(({ name, status }) => (status.isPristine ? [] : name)).sort()
    if (isDeepStrictEqual(found, conflicts)) return
    await proposals.command(clusterCommands.conflicts(found))
    if (found.length > 0) {
      log.error(
        { groups: found },
        'these groups have founded a separate cluster of this name; see raftmq cluster merge --help',
      )
    }
  }

  /**
   * Joins the cluster of the given group, and replaces this group's metadata with a copy of that cluster's. Fails if
   * this group's position no longer has the stamp `stamp`.
   */
  async join({ name, position }: Holder, stamp: string): Promise<void> {
    // This group was the metadata group and has lost its data, so there is no other group to register with.
    if (position.metadataGroup === this.#name) return this.copier.join(name, position, stamp)
    await this.#registerAt(position, await this.#deps.addresses(), undefined)
    const [source] = holdersIn(await this.contacts.survey([position.metadataGroup]))
    if (source?.position.clusterId !== position.clusterId) {
      throw unavailable(
        `the metadata group ${position.metadataGroup} ${this.contacts.silenceOf(position.metadataGroup)}`,
      )
    }
    await this.copier.join(source.name, source.position, stamp)
  }

  /**
   * Makes this group the metadata group without the consent of the current one. Returns the groups that did not
   * respond.
   */
  async takeOver(): Promise<string[]> {
    const { clusterState } = this.#deps
    const statuses = await this.contacts.survey(this.#standing.others, NOTIFY_TIMEOUT_MS)
    await this.#catchUp(statuses)
    const { position, ownState } = clusterState
    if (position === undefined || ownState === undefined || ownState === 'removed') {
      throw refused(`${this.#name} is not a member of a cluster`)
    }
    const source = this.#membersIn(statuses).find(({ status }) => status.isSource)
    if (source !== undefined && !this.#standing.isSource && compareEpochs(source.position, position) >= 0) {
      throw refused(`the metadata group ${source.name} is available; move the metadata without force`)
    }
    if (!this.#standing.isSource) await this.#claim(position)
    return this.#standing.others.filter((name) => !statuses.has(name))
  }

  #membersIn(statuses: Statuses): Holder[] {
    const clusterId = this.#deps.clusterState.position?.clusterId
    return holdersIn(statuses).filter(({ position }) => position.clusterId === clusterId)
  }

  async #catchUp(statuses: Statuses): Promise<void> {
    const [newest] = this.#membersIn(statuses)
    if (newest !== undefined) await this.copier.catchUp(newest.name, newest.status)
  }

  /**
   * Resumes as the metadata group after a restore or a loss of data. Every other group must have responded first,
   * because it may have a copy of changes that this group has lost.
   */
  async #resume(statuses: Statuses): Promise<void> {
    const { position } = this.#deps.clusterState
    if (position === undefined || this.#standing.isSuperseded(position)) {
      throw unavailable('the metadata group is changing; retry')
    }
    const silent = this.#standing.others.filter((name) => !statuses.has(name))
    if (silent.length > 0) {
      throw unavailable(
        `the metadata group ${this.#name} was restored, and waits for ${silent.join(', ')}, which may have newer metadata; ` +
          `if that is lost for good, run: raftmq cluster move-metadata --to-broker ${this.#name} --force`,
      )
    }
    if (this.#membersIn(statuses).some(({ status }) => status.hasSource)) {
      throw unavailable(`another group named ${this.#name} was the metadata group a moment ago`)
    }
    await this.#claim(position)
  }

  async #claim({ stamp }: Position): Promise<void> {
    const { proposals, log } = this.#deps
    if (!(await proposals.command(clusterCommands.takeOver(stamp, this.#name, this.#standing.logId)))) {
      throw unavailable('the metadata changed during the takeover; retry')
    }
    log.info({}, 'this group has taken over as the metadata group')
  }

  async #bootstrap(): Promise<void> {
    const { clusterState, otherGroups, listGroups, options, proposals, uniqueId, clock } = this.#deps
    const [{ names, responded }, addresses] = await Promise.all([listGroups(), this.#deps.addresses()])
    const nowMs = clock.monotonicMs()
    if (responded === 'none' || (responded === 'some' && this.#listingSettledMs === undefined)) {
      this.#listingSettledMs = nowMs + LISTING_SETTLE_MS
    }
    const statuses = await this.contacts.survey(names)
    const silent = [...names, options.metadataBrokerName].filter(
      (name) => name !== '' && name !== this.#name && !statuses.has(name) && !otherGroups.isForeign(name),
    )
    this.#blockedSinceMs = silent.length === 0 ? undefined : (this.#blockedSinceMs ?? nowMs)
    // A master founds its own cluster after a while, because RocketMQ does not require masters to reach each other.
    // With access control it keeps waiting, because a separate cluster would bring back the initial users.
    const isWaitOver =
      options.role === 'master' &&
      !controlsAccess(options) &&
      nowMs - (this.#blockedSinceMs ?? nowMs) >= FOUNDING_WAIT_MS
    const decision = decide({
      isWaitOver,
      ownName: this.#name,
      configuredSource: options.metadataBrokerName,
      clusterId: clusterState.position?.clusterId,
      statuses,
      silent: new Map(silent.map((name) => [name, this.contacts.silenceOf(name)])),
      isListingSettled: nowMs >= (this.#listingSettledMs ?? nowMs),
    })
    if (decision.kind === 'wait') throw unavailable(`${this.#name} has not joined a cluster: ${decision.reason}`)
    if (decision.kind === 'join') return this.join(decision.holder, '')
    if (isWaitOver) {
      this.#deps.log.warn(
        { groups: silent },
        'founding a separate cluster, because these groups do not respond; check brokerIP1, brokerIP2 and the cluster secret',
      )
    }
    await Promise.all([
      proposals.command(brokerGroupCommands.register({ name: this.#name, generation: 0, ...addresses })),
      proposals.command(
        clusterCommands.found({ ownName: this.#name, clusterId: uniqueId(), logId: this.#standing.logId }),
      ),
    ])
  }

  async #registerAt(position: Position, addresses: GroupAddresses, generation: number | undefined): Promise<void> {
    const { otherGroups, proposals, term } = this.#deps
    // The next leader may have registered newer addresses.
    term.check()
    const { clusterId, metadataGroup } = position
    const request = { clusterId, name: this.#name, generation, ...addresses }
    if (metadataGroup !== this.#name) {
      await otherGroups.call(metadataGroup, clusterOperations.registerBrokerGroup, request)
    } else if (this.#standing.isSource) await proposals.command(brokerGroupCommands.register(request))
  }
}
