/** Cluster-wide definitions of topics and consumer groups, which every broker group applies to its own tables. */
import { type ExistingTopic, isTopicConfig } from '../../../domain/contracts/definitions.ts'
import { isLightQueue, reservedNameError } from '../../../message/logical-queues.ts'
import { groupNameError, isRetryTopic, topicNameError } from '../../../message/topic-name.ts'
import { adminOperations } from '../admin/operations.ts'
import { callAsync } from '../../foundation/api/broker-api.ts'
import { defineFeature } from '../../foundation/api/feature.ts'
import type { Handlers } from '../../foundation/api/operation.ts'
import type { BrokerGroupRow } from '../../foundation/cluster/shapes.ts'
import { withChanges } from '../../foundation/api/edits.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { alterAttributes } from '../../foundation/metadata/attributes.ts'
import type { TopicConfig } from '../../foundation/metadata/topics.ts'
import { type Leading, whileLeading } from '../../foundation/tasks/terms.ts'
import { AppliedDefinitions } from './applied-table.ts'
import { type ApplierDeps, DefinitionApplier } from './applier.ts'
import { Definer, type Holdings } from './definer.ts'
import {
  definitionCommands,
  Definitions,
  keyOf,
  kindOf,
  latestOf,
  memberOf,
  mergeChanges,
  nameOf,
  variantOf,
} from './definitions-table.ts'
import { configOf, unaudited } from './local-changes.ts'
import { definitionOperations } from './operations.ts'

type HandlerDeps = ApplierDeps & { readonly definer: Definer; readonly definitionApplier: Leading<DefinitionApplier> }
type DefinitionHandlers = Partial<Handlers<typeof definitionOperations>>

export const definitionFeature = defineFeature({
  directory: 'management/definitions',
  operations: definitionOperations,
  tables: () => ({ definitions: new Definitions(), appliedDefinitions: new AppliedDefinitions() }),
  services(deps: ApplierDeps) {
    const definitionApplier = whileLeading(deps, DefinitionApplier)
    deps.cluster.watch(deps.definitions.name, (keys) => definitionApplier.current?.changed(keys ?? []))
    deps.cluster.beforeServing(async () => definitionApplier.require().settle())
    return { definitionApplier, definer: deps.listen(new Definer(deps, definitionApplier)) }
  },
  handlers: (deps) => ({ ...topicHandlers(deps), ...groupHandlers(deps), ...memberHandlers(deps) }),
  budgets: {
    definitions: {
      size: 3 / 4,
      remedy: 'delete unused topics and consumer groups',
      deleteRow: (key, { cluster }) => cluster.call(definitionOperations.forgetDefinition, { key }),
    },
  },
})

function checked(name: string, errorOf: (name: string) => string | undefined): string {
  const problem = errorOf(name)
  if (problem !== undefined) throw brokerError('BROKER_INVALID_PARAMETER', problem)
  return name
}

const refused = (message: string): Error => brokerError('BROKER_ILLEGAL_OPERATION', message)

const hasLayout = (config: TopicConfig, layout: Omit<ExistingTopic, 'brokers'>): boolean =>
  (['readQueueNums', 'writeQueueNums', 'perm', 'order'] as const).every((name) => config[name] === layout[name])

/** Whether `update`, whose attributes are changes, would leave `config` as it is. */
const isInEffect = (config: TopicConfig | undefined, update: TopicConfig): boolean =>
  config !== undefined &&
  hasLayout(config, update) &&
  Object.entries(update.attributes).every(
    ([key, value]) => config.attributes[key.slice(1)] === (key.startsWith('+') ? value : undefined),
  )

function topicHandlers(deps: HandlerDeps) {
  const { definer, definitions, proposals, broker, cluster } = deps
  // A static topic has its own cluster-wide rows, which the per-broker operations change.
  const { queueLocations } = deps

  function groupsOf(key: string, names: readonly string[] | undefined): BrokerGroupRow[] {
    const { members } = definer
    const unknown = names?.find((name) => !members.some((member) => member.name === name))
    if (unknown !== undefined) {
      throw brokerError('BROKER_INVALID_PARAMETER', `${unknown} is not a group of this cluster`)
    }
    const isDefault = (group: BrokerGroupRow): boolean =>
      group.state === 'active' || variantOf(definitions.get(key), memberOf(group)) !== undefined
    const groups = members.filter((group) => names?.includes(group.name) ?? isDefault(group))
    if (groups.length === 0) throw brokerError('BROKER_INVALID_PARAMETER', 'a topic needs an active broker group')
    return groups
  }

  /** The configuration that is defined for the topic in `group`. Its `attributes` are changes, not values. */
  function definedIn(group: BrokerGroupRow, topicName: string): TopicConfig | undefined {
    const variant = variantOf(definitions.get(keyOf('topic', topicName)), memberOf(group))
    const config = variant && {
      ...configOf(variant),
      topicName,
      attributes: mergeChanges(variant.earlier, variant.changes),
    }
    return isTopicConfig(config) ? config : undefined
  }

  /**
   * The topic as `group` has it. If the group has not answered, assume what is defined for it, which it has or will
   * have.
   */
  function topicIn(group: BrokerGroupRow, topicName: string, holdings: Holdings): TopicConfig | undefined {
    if (holdings.has(group.name)) return holdings.get(group.name)?.topic
    const defined = definedIn(group, topicName)
    return defined && { ...defined, attributes: alterAttributes({}, defined.attributes) }
  }

  function checkIsNew(topic: TopicConfig, groups: readonly BrokerGroupRow[], holdings: Holdings): void {
    const configIn = (group: BrokerGroupRow) => topicIn(group, topic.topicName, holdings)
    const holder = definer.members.find((group) => configIn(group) !== undefined)
    if (holder !== undefined && !groups.every((group) => isInEffect(configIn(group), topic))) {
      throw refused(`topic ${topic.topicName} already exists in ${holder.name}`)
    }
  }

  function groupsWith(topic: TopicConfig, existing: ExistingTopic, holdings: Holdings): BrokerGroupRow[] {
    const groups = definer.members.filter(({ name }) => existing.brokers.includes(name))
    for (const group of groups) {
      const config = topicIn(group, topic.topicName, holdings)
      if (config === undefined) {
        throw refused(`${group.name} does not have topic ${topic.topicName}, or did not respond`)
      }
      if (!hasLayout(config, existing) && !isInEffect(config, topic)) {
        throw refused(`topic ${topic.topicName} has been changed in ${group.name} meanwhile; try again`)
      }
    }
    if (groups.length === 0) throw refused(`no group of this cluster has topic ${topic.topicName}`)
    return groups
  }

  return {
    async defineTopic({ topic, brokers, isNew = false, existing }, context) {
      const { topicName, attributes: changes, ...config } = topic
      const key = keyOf(
        'topic',
        checked(topicName, (name) => topicNameError(name) ?? reservedNameError(name)),
      )
      const isStatic = (): boolean => queueLocations.staticConfigOf(topicName) !== undefined
      if (isNew || existing !== undefined) {
        return definer.afterSurvey(key, (holdings) => {
          if (isStatic()) throw refused(`${topicName} is a static topic`)
          const groups = existing === undefined ? groupsOf(key, brokers) : groupsWith(topic, existing, holdings)
          if (isNew) checkIsNew(topic, groups, holdings)
          return definer.define(key, { config, changes, groups }, context)
        })
      }
      if (!isStatic()) return definer.define(key, { config, changes, groups: groupsOf(key, brokers) }, context)
      await callAsync(broker, unaudited(adminOperations.updateTopics), context, { topics: [topic] })
      return { refused: [], ...(await cluster.propagation(context)) }
    },

    async deleteTopicEverywhere({ topic }, context) {
      const key = keyOf('topic', topic)
      if (queueLocations.staticConfigOf(topic) === undefined) return definer.delete(key, context)
      await definer.withDependents(key, () =>
        callAsync(broker, unaudited(adminOperations.deleteTopic), context, { topic }),
      )
      await proposals.command(definitionCommands.forget([key]))
      return { refused: [], ...(await cluster.propagation(context)) }
    },

    getTopicDefinition: ({ topic }) =>
      definer.members.flatMap((group) => {
        const config = definedIn(group, topic)
        return config === undefined ? [] : [[group.name, config] as const]
      }),
  } satisfies DefinitionHandlers
}

/** Consumer groups and their settings. */
function groupHandlers({ definer, definitions, topics }: HandlerDeps) {
  return {
    defineGroup({ group: sent, mustExist = false, changed }, context) {
      const { groupName, attributes: changes, ...config } = sent
      const key = keyOf('group', checked(groupName, groupNameError))
      if (!mustExist && changed === undefined) return definer.define(key, { config, changes }, context)
      return definer.afterSurvey(key, (holdings) => {
        const has = (group: BrokerGroupRow): boolean =>
          holdings.get(group.name)?.exists ?? variantOf(definitions.get(key), memberOf(group)) !== undefined
        if (!definer.members.some(has)) {
          throw brokerError('BROKER_GROUP_NOT_EXIST', `consumer group ${groupName} does not exist`)
        }
        const present = definer.members.map(({ name }) => holdings.get(name)?.group).find(Boolean)
        const { groupName: _name, attributes: _attributes, ...edited } = withChanges(present, sent, changed)
        return definer.define(key, { config: edited, changes }, context)
      })
    },

    deleteGroupEverywhere: ({ group }, context) => definer.delete(keyOf('group', group), context),

    defineRequestMode({ topic, group, mode, popShareQueueNum }, context) {
      if (isRetryTopic(topic)) throw brokerError('BROKER_NO_PERMISSION', 'retry topic is not allowed to set mode')
      if (mode !== 'PULL' && mode !== 'POP') {
        throw brokerError('BROKER_INVALID_PARAMETER', `mode must be PULL or POP, got ${mode}`)
      }
      if (!topics.has(topic) && !isLightQueue(topic) && definer.members.length === 1) {
        throw brokerError('BROKER_TOPIC_NOT_EXIST', `topic[${topic}] not exist`)
      }
      const key = keyOf('requestMode', `${checked(topic, topicNameError)}@${checked(group, groupNameError)}`)
      return definer.define(key, { config: { mode, popShareQueueNum } }, context)
    },

    defineScriptFilter({ group, source }, context) {
      const key = keyOf('scriptFilter', checked(group, groupNameError))
      return source === undefined ? definer.delete(key, context) : definer.define(key, { config: { source } }, context)
    },
  } satisfies DefinitionHandlers
}

/** What broker groups ask each other about a definition. */
function memberHandlers({ definitionApplier, definitions, topics, groups, proposals }: HandlerDeps) {
  return {
    async getHolding({ key }) {
      const revision = latestOf(definitions.get(key))?.revision
      await definitionApplier.require().settle()
      const topic = kindOf(key) === 'topic' ? topics.get(nameOf(key)) : undefined
      const group = kindOf(key) === 'group' ? groups.get(nameOf(key)) : undefined
      return { revision, topic, group, exists: (topic ?? group) !== undefined }
    },

    async getDefinitionOutcomes({ keys }) {
      const applier = definitionApplier.require()
      await applier.settle()
      return keys.map((key) => applier.outcomeOf(key))
    },

    async withdrawFromDefinition({ key, revision, member }) {
      await proposals.command(definitionCommands.withdraw({ key, revision, member }))
    },

    async forgetDefinition({ key }) {
      await proposals.command(definitionCommands.forget([key]))
    },
  } satisfies DefinitionHandlers
}
