/** Draining and removing a broker group (docs/operations/scaling.md). */
import * as z from 'zod/mini'
import { definitionContracts } from '../../../domain/contracts/definitions.ts'
import { drainContracts, type DrainStatus, type Remainder } from '../../../domain/contracts/drains.ts'
import { mapInChunks } from '../../../lib/chunks.ts'
import { errorMessage } from '../../../lib/errors.ts'
import { boolean } from '../../../lib/value-types.ts'
import { clientErrors } from '../../core/errors.ts'
import { checkString, type Fields, parseOptions, withDefault } from '../../core/validation.ts'
import { type ClusterDescription, describeClusters } from '../base/cluster.ts'
import { allTopicConfigs } from '../base/config-tables.ts'
import type { AdminConnection } from '../base/connection.ts'
import { OrderedTopics } from '../topics/ordered-topics.ts'
import { configOf } from '../topics/topic-configs.ts'

/** Options of {@link Admin.removeBrokerGroup}. */
export interface RemoveOptions {
  /** Proceeds even if sends will fail or data will be lost. Default false. */
  readonly force?: boolean | undefined
}

/** Options of {@link Admin.drainBrokerGroup}. */
export interface DrainOptions extends RemoveOptions {
  /** First creates the topics that only this group has in another group. Default false. */
  readonly createTopics?: boolean | undefined
}

const removeFields = { force: withDefault(boolean, false) } satisfies Fields<RemoveOptions>
const removeSchema = z.strictObject(removeFields)
const drainSchema = z.strictObject({
  ...removeFields,
  createTopics: withDefault(boolean, false),
} satisfies Fields<DrainOptions>)

/** The group counts everything that it holds, and may wait for other groups. */
const PATIENT = { timeoutMs: 30_000 }

export class Drains {
  readonly #connection: AdminConnection

  constructor(connection: AdminConnection) {
    this.#connection = connection
  }

  async drain(brokerName: string, options: DrainOptions): Promise<{ warnings: string[] }> {
    const { force, createTopics } = parseOptions(drainSchema, options, 'drainBrokerGroup')
    const cluster = await this.#clusterOf(brokerName)
    const { metadataGroup } = cluster
    const created = createTopics ? await this.#createSoleTopics(cluster, brokerName) : []
    const request = { brokerName, force }
    const { warnings } = await this.#connection.call(metadataGroup, drainContracts.drainBrokerGroup, request, PATIENT)
    await this.#leaveQueueLists(brokerName, 'draining')
    return { warnings: [...created, ...warnings] }
  }

  /** Makes the checks of `drain`, and returns its warnings. */
  async checkDrain(
    brokerName: string,
    { force, createTopics }: DrainOptions,
  ): Promise<{ warnings: readonly string[] }> {
    const { metadataGroup } = await this.#clusterOf(brokerName)
    const request = { brokerName, force, createsTopics: createTopics }
    return this.#connection.call(metadataGroup, drainContracts.checkDrain, request, PATIENT)
  }

  /** Makes the checks of `remove`, and returns what it would lose. */
  async checkRemoval(brokerName: string, { force }: RemoveOptions): Promise<{ lost: readonly Remainder[] }> {
    const { metadataGroup } = await this.#clusterOf(brokerName)
    return this.#connection.call(metadataGroup, drainContracts.checkRemoval, { brokerName, force }, PATIENT)
  }

  async undrain(brokerName: string): Promise<void> {
    const { metadataGroup } = await this.#clusterOf(brokerName)
    await this.#connection.call(metadataGroup, drainContracts.undrainBrokerGroup, { brokerName }, PATIENT)
  }

  async remove(brokerName: string, options: RemoveOptions): Promise<{ lost: readonly Remainder[] }> {
    const { force } = parseOptions(removeSchema, options, 'removeBrokerGroup')
    const { metadataGroup } = await this.#clusterOf(brokerName)
    const result = await this.#connection.call(
      metadataGroup,
      drainContracts.removeBrokerGroup,
      { brokerName, force },
      PATIENT,
    )
    await this.#leaveQueueLists(brokerName, 'removed')
    return result
  }

  async status(brokerName: string): Promise<DrainStatus> {
    checkString('brokerName', brokerName)
    return this.#connection.call(brokerName, drainContracts.describeDrain, {}, PATIENT)
  }

  async #clusterOf(brokerName: string): Promise<ClusterDescription> {
    checkString('brokerName', brokerName)
    const clusters = await describeClusters(this.#connection)
    const cluster = clusters.find(({ groups }) => groups.some(({ name }) => name === brokerName))
    if (cluster !== undefined) return cluster
    if (clusters.length === 0) throw clientErrors.create('CLIENT_NO_LEADER', 'no RaftMQ broker group has responded')
    const known = clusters.flatMap(({ groups }) => groups.map(({ name }) => name)).join(', ')
    throw clientErrors.create('CLIENT_OPTION', `${brokerName} is not a RaftMQ broker group; the groups are ${known}`)
  }

  /**
   * Removes the group from the fixed queue lists of ordered topics. Producers follow such a list even to a group that
   * is read-only.
   */
  async #leaveQueueLists(brokerName: string, state: string): Promise<void> {
    try {
      await new OrderedTopics(this.#connection).removeGroup(brokerName)
    } catch (error) {
      const message = `${brokerName} is ${state}, but may still be in the queue lists of ordered topics; repeat the command: ${errorMessage(error)}`
      throw clientErrors.create('CLIENT_OUTCOME_UNKNOWN', message, error)
    }
  }

  /**
   * Creates the topics that only `brokerName` has in another active group. They all go to the same group, so that a JMS
   * transaction can still span them. Returns a warning if there were any.
   */
  async #createSoleTopics({ groups, metadataGroup }: ClusterDescription, brokerName: string): Promise<string[]> {
    const connection = this.#connection
    const target = groups.find(
      ({ name, state, metadataVersion }) => name !== brokerName && state === 'active' && metadataVersion !== undefined,
    )
    if (target === undefined) return []
    const { soleTopics } = await this.#connection.call(brokerName, drainContracts.planDrain, {}, PATIENT)
    const { topicConfigTable } = await allTopicConfigs(connection, await connection.brokerOf(brokerName))
    const configs = soleTopics.flatMap((topic) => topicConfigTable.get(topic) ?? [])
    await mapInChunks(configs, async (config) => {
      const attributes = Array.from(config.attributes, ([key, value]) => [`+${key}`, value] as const)
      const request = {
        topic: { topicName: config.topicName, ...configOf(config, attributes) },
        brokers: [target.name],
      }
      await connection.call(metadataGroup, definitionContracts.defineTopic, request, PATIENT)
    })
    if (configs.length === 0) return []
    return [
      `created ${configs.length === 1 ? `topic ${configs[0]?.topicName}` : `${configs.length} topics`} on ${target.name}; stock producers may fail for up to 30 s, until they refresh their routes`,
    ]
  }
}
