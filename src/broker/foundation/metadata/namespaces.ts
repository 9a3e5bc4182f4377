/**
 * Keeps apart the clients of different namespaces: Java's `namespaceV2`, and the `namespace` of the gRPC SDKs. Such a
 * client names topics and groups without a prefix, and expects those that an administrator created under these names.
 * So a topic or group belongs to the first namespace that sends or consumes with it, and is refused to the others.
 *
 * The claim is an attribute. It precedes the messages in the log, so a replica that has a message also has the claim.
 */
import { allows } from '../../../domain/feature-levels.ts'
import { ALL_NAMESPACES, NAMESPACE, NAMESPACE_LENGTH_MAX } from '../../../domain/topic-flags.ts'
import { commandWord } from '../../../lib/command-word.ts'
import { isObject } from '../../../lib/guards.ts'
import { isLightQueue } from '../../../message/logical-queues.ts'
import { recordTopic, splitRecords } from '../../../message/record.ts'
import { DLQ_TOPIC_PREFIX, isBuiltInTopic, isDlqTopic, isSystemGroup } from '../../../message/topic-name.ts'
import type { Operation } from '../api/operation.ts'
import { onTopic, type Permission } from '../api/permissions.ts'
import { brokerError } from '../common/errors.ts'
import type { BrokerIdentity } from '../common/identity.ts'
import { chargedTo, type Proposals } from '../common/ports.ts'
import type { RowOwners } from '../limits/row-owners.ts'
import type { FeatureLevel } from './feature-level.ts'
import type { SubscriptionGroups } from './subscription-groups.ts'
import type { Topics } from './topics.ts'

export interface NamespacesDeps {
  readonly topics: Topics
  readonly groups: SubscriptionGroups
  readonly featureLevel: FeatureLevel
  readonly owners: RowOwners
  readonly proposals: Proposals
  readonly identity: BrokerIdentity
  readonly options: { readonly msgTraceTopicName: string }
}

interface Claimable {
  readonly kind: 'topic' | 'group'
  readonly table: Topics | SubscriptionGroups
  readonly name: string
}

export class Namespaces {
  readonly #deps: NamespacesDeps
  /** The claims in flight. Requests that wait for the same one keep their order. */
  readonly #claiming = new Map<string, Promise<string | undefined>>()

  constructor(deps: NamespacesDeps) {
    this.#deps = deps
  }

  get clusterName(): string {
    return this.#deps.identity.clusterName
  }

  /**
   * Throws `BROKER_NO_PERMISSION` if a resource belongs to another namespace. If one has to be claimed first, the
   * request must wait for the returned promise, which rejects in the same way.
   */
  admit(namespace: string, permissions: readonly Permission[]): Promise<unknown> | undefined {
    if (namespace.length > NAMESPACE_LENGTH_MAX || namespace === ALL_NAMESPACES) {
      const rule = `must have at most ${NAMESPACE_LENGTH_MAX} characters, and must not be ${ALL_NAMESPACES}`
      throw brokerError('BROKER_INVALID_PARAMETER', `the client's namespace ${rule}`)
    }
    const unclaimed = this.#unclaimed(namespace, permissions)
    // A follower may still have a leader of the previous release, at a level that refuses the claim.
    if (unclaimed.length === 0 || !allows(this.#deps.featureLevel.current, 'namespaceClaims')) return undefined
    return Promise.all(unclaimed.map(async (one) => check(one, await this.#claim(one, namespace), namespace)))
  }

  /** A light message queue has no definition to claim, so each of its messages counts as one of its parent topic. */
  checkResult<Result>(
    namespace: string,
    operation: Operation<unknown, Result>,
    request: unknown,
    result: Result,
  ): void {
    const topic = isObject(request) ? request['topic'] : undefined
    if (typeof topic !== 'string' || !isLightQueue(topic)) return
    const records = (operation.records?.(result) ?? []).flatMap((slice) => splitRecords(slice))
    this.#unclaimed(
      namespace,
      records.flatMap((record) => onTopic(recordTopic(record, 0), 'Sub')),
    )
  }

  /** Checks the resources that have a namespace, and returns those that lack one and are used to send or consume. */
  #unclaimed(namespace: string, permissions: readonly Permission[]): Claimable[] {
    return permissions.flatMap((permission) => {
      const resource = this.#claimable(permission)
      const row = resource?.table.get(resource.name)
      if (resource === undefined || row === undefined) return []
      const holder = row.attributes[NAMESPACE]
      check(resource, holder, namespace)
      const isUsed = permission.actions.includes('Pub') || permission.actions.includes('Sub')
      return holder === undefined && isUsed ? [resource] : []
    })
  }

  /** Undefined for what all clients share, such as the topics of traces and replies. */
  #claimable({ type, name, isPrefix }: Permission): Claimable | undefined {
    const { topics, groups, identity, options } = this.#deps
    if (type === 'Cluster' || isPrefix === true) return undefined
    if (type === 'Group') return isSystemGroup(name) ? undefined : { kind: 'group', table: groups, name }
    if (isDlqTopic(name)) return { kind: 'group', table: groups, name: name.slice(DLQ_TOPIC_PREFIX.length) }
    const isShared = name === options.msgTraceTopicName || isBuiltInTopic(name, identity)
    return isShared ? undefined : { kind: 'topic', table: topics, name }
  }

  /** Resolves with the namespace that has the resource, which another client may have claimed first. */
  #claim({ kind, table, name }: Claimable, namespace: string): Promise<string | undefined> {
    const { proposals, owners } = this.#deps
    const key = `${table.name}/${name}`
    let claiming = this.#claiming.get(key)
    if (claiming === undefined) {
      // A row that grows passes to the owner of the command, and a claim must not change who is charged.
      const command = chargedTo(owners.ownerOf(`${kind}s`, name), table.commands.claim({ name, namespace }))
      claiming = proposals
        .command(command)
        .then((holder) => holder ?? undefined)
        .finally(() => this.#claiming.delete(key))
      this.#claiming.set(key, claiming)
    }
    return claiming
  }
}

function check({ kind, name }: Claimable, holder: string | undefined, namespace: string): void {
  if (holder === undefined || holder === namespace || holder === ALL_NAMESPACES) return
  const command =
    kind === 'topic'
      ? `raftmq topic set ${commandWord(name)} --namespace NAMESPACE`
      : `raftmq group set ${commandWord(name)} namespace=NAMESPACE`
  throw brokerError(
    'BROKER_NO_PERMISSION',
    `${kind} ${name} belongs to the namespace ${JSON.stringify(holder)}, and this client is in ` +
      `${JSON.stringify(namespace)}; give each namespace its own ${kind}, or reassign it: ${command}`,
  )
}
