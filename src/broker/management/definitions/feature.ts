/** Cluster-wide definitions of topics and consumer groups, which every broker group applies to its own tables. */
import { isLightQueue, reservedNameError } from '../../../message/logical-queues.ts'
import { groupNameError, isRetryTopic, topicNameError } from '../../../message/topic-name.ts'
import { adminOperations } from '../admin/operations.ts'
import { callAsync } from '../../foundation/api/broker-api.ts'
import { type BasicDeps, defineFeature } from '../../foundation/api/feature.ts'
import type { Handlers } from '../../foundation/api/operation.ts'
import type { BrokerGroupRow } from '../../foundation/cluster/shapes.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { isTopicConfig } from '../../foundation/metadata/topics.ts'
import { AppliedDefinitions } from './applied-table.ts'
import { DefinitionApplier } from './applier.ts'
import { Definer, type DefinerDeps } from './definer.ts'
import { definitionCommands, Definitions, keyOf, memberOf, mergeChanges, variantOf } from './definitions-table.ts'
import { configOf, unaudited } from './local-changes.ts'
import { definitionOperations } from './operations.ts'

export interface DefinitionDeps extends DefinerDeps, Pick<BasicDeps, 'listen'> {}

export const definitionFeature = defineFeature({
  directory: 'management/definitions',
  featureLevel: 1,
  operations: definitionOperations,
  tables: () => ({ definitions: new Definitions(), appliedDefinitions: new AppliedDefinitions() }),
  services(deps: DefinitionDeps) {
    const definitionApplier = deps.listen(new DefinitionApplier(deps))
    return { definitionApplier, definer: deps.listen(new Definer(deps, definitionApplier)) }
  },
  handlers: (deps) => definitionHandlers(deps),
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

function definitionHandlers(
  deps: DefinerDeps & { readonly definer: Definer; readonly definitionApplier: DefinitionApplier },
): Handlers<typeof definitionOperations> {
  const { definer, definitionApplier: applier, definitions, topics, proposals, broker, cluster } = deps
  // A static topic has its own cluster-wide rows, which the per-broker operations change.
  const { queueLocations } = deps

  function groupsOf(key: string, names: readonly string[] | undefined): BrokerGroupRow[] {
    const { members } = definer
    const unknown = names?.find((name) => !members.some((member) => member.name === name))
    if (unknown !== undefined)
      throw brokerError('BROKER_INVALID_PARAMETER', `${unknown} is not a group of this cluster`)
    const isDefault = (group: BrokerGroupRow): boolean =>
      group.state === 'active' || variantOf(definitions.get(key), memberOf(group)) !== undefined
    const groups = members.filter((group) => names?.includes(group.name) ?? isDefault(group))
    if (groups.length === 0) throw brokerError('BROKER_INVALID_PARAMETER', 'a topic needs an active broker group')
    return groups
  }

  return {
    async defineTopic({ topic, brokers }, context) {
      const { topicName, attributes: changes, ...config } = topic
      const key = keyOf(
        'topic',
        checked(topicName, (name) => topicNameError(name) ?? reservedNameError(name)),
      )
      if (queueLocations.staticConfigOf(topicName) === undefined)
        return definer.define(key, { config, changes, groups: groupsOf(key, brokers) }, context)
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

    defineGroup: ({ group: { groupName, attributes: changes, ...config } }, context) =>
      definer.define(keyOf('group', checked(groupName, groupNameError)), { config, changes }, context),

    deleteGroupEverywhere: ({ group }, context) => definer.delete(keyOf('group', group), context),

    defineRequestMode({ topic, group, mode, popShareQueueNum }, context) {
      if (isRetryTopic(topic)) throw brokerError('BROKER_NO_PERMISSION', 'retry topic is not allowed to set mode')
      if (mode !== 'PULL' && mode !== 'POP')
        throw brokerError('BROKER_INVALID_PARAMETER', `mode must be PULL or POP, got ${mode}`)
      if (!topics.has(topic) && !isLightQueue(topic) && definer.members.length === 1)
        throw brokerError('BROKER_TOPIC_NOT_EXIST', `topic[${topic}] not exist`)
      const key = keyOf('requestMode', `${checked(topic, topicNameError)}@${checked(group, groupNameError)}`)
      return definer.define(key, { config: { mode, popShareQueueNum } }, context)
    },

    defineScriptFilter({ group, source }, context) {
      const key = keyOf('scriptFilter', checked(group, groupNameError))
      return source === undefined ? definer.delete(key, context) : definer.define(key, { config: { source } }, context)
    },

    getTopicDefinition: ({ topic: topicName }) =>
      definer.members.flatMap((group) => {
        const variant = variantOf(definitions.get(keyOf('topic', topicName)), memberOf(group))
        const config = variant && {
          ...configOf(variant),
          topicName,
          attributes: mergeChanges(variant.earlier, variant.changes),
        }
        return isTopicConfig(config) ? [[group.name, config] as const] : []
      }),

    async getDefinitionOutcomes({ keys }) {
      await applier.settle()
      return keys.map((key) => applier.outcomeOf(key))
    },

    async withdrawFromDefinition({ key, revision, member }) {
      await proposals.command(definitionCommands.withdraw(key, revision, member))
    },

    async forgetDefinition({ key }) {
      await proposals.command(definitionCommands.forget([key]))
    },
  }
}
