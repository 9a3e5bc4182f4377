/** Consumer group configuration (RocketMQ SubscriptionGroupConfig). */
import { isDeepStrictEqual } from 'node:util'
import { definitionContracts } from '../../../domain/contracts/definitions.ts'
import { commandWord } from '../../../lib/command-word.ts'
import { LiteAttribute, NAMESPACE, PRIORITY_FACTOR } from '../../../domain/topic-flags.ts'
import { SubscriptionGroupConfig, SubscriptionGroupWrapper } from '../../../remoting/bodies/group.ts'
import { RequestCode, ResponseCode } from '../../../remoting/codes.ts'
import { rejection } from '../../core/broker-client.ts'
import { clientErrors } from '../../core/errors.ts'
import { checkGroupName } from '../../core/names.ts'
import { decodeResponse } from '../../core/responses.ts'
import type { BrokerGroup } from '../../core/topic-route.ts'
import { checkStringRecord } from '../../core/validation.ts'
import { define, readableGroups, withLeaders } from '../base/change-clusters.ts'
import { checkSelector, type AdminConnection, type BrokerSelector } from '../base/connection.ts'
import { bindingChanges, type LiteBinding } from './lite-groups.ts'
import { topicSettings } from '../topics/topic-configs.ts'

type Parse = (text: string) => boolean | number | string | undefined

const flag: Parse = (text) => (text === 'true' ? true : text === 'false' ? false : undefined)
const count: Parse = (text) => (/^-?\d{1,9}$/.test(text) ? Number(text) : undefined)

/** Parsers for the scalar settings, under RocketMQ's names. */
const settings: Readonly<Record<string, Parse>> = {
  consumeEnable: flag,
  consumeBroadcastEnable: flag,
  consumeFromMinEnable: flag,
  consumeMessageOrderly: flag,
  consumeTimeoutMinute: count,
  notifyConsumerIdsChangedEnable: flag,
  retryMaxTimes: count,
  retryQueueNums: count,
  brokerId: count,
  whichBrokerWhenConsumeSlowly: count,
  [NAMESPACE]: (text) => text || undefined,
  [PRIORITY_FACTOR]: count,
  [LiteAttribute.clientQuota]: count,
  [LiteAttribute.resetsWhenDisplaced]: flag,
  [LiteAttribute.resetsWhenUnsubscribed]: flag,
}

const isAttribute = (name: string): boolean => name.includes('.') || name === NAMESPACE

/** Reads and changes consumer group settings. Methods throw the errors of {@link AdminConnection}. */
export class GroupSettings {
  readonly #connection: AdminConnection

  /** Uses the given connection, which the caller remains responsible for closing. */
  constructor(connection: AdminConnection) {
    this.#connection = connection
  }

  /**
   * Returns a group's configuration from the first matching broker group that has it.
   * @throws `CLIENT_REJECTED` (SUBSCRIPTION_GROUP_NOT_EXIST) if the group does not exist.
   */
  async get(group: string, selector: BrokerSelector = {}): Promise<SubscriptionGroupConfig> {
    checkGroupName(group)
    checkSelector('get', selector)
    const connection = this.#connection
    const brokers = readableGroups(connection, await connection.brokersOf(selector))
    if (connection.onStale === undefined) {
      for (const broker of brokers) {
        const found = await this.#configOf(broker, group)
        if (found !== undefined) return found
      }
    } else {
      const found = (await connection.fromEach(brokers, (broker) => this.#configOf(broker, group))).find(Boolean)
      if (found !== undefined) return found
    }
    const remark = `No group in this broker. group: ${group}`
    throw rejection({ code: ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST, remark })
  }

  /** Whether a broker group with a leader has the group. */
  async exists(group: string): Promise<boolean> {
    checkGroupName(group)
    const brokers = withLeaders(await this.#connection.brokers())
    return (await Promise.all(brokers.map((broker) => this.#configOf(broker, group)))).some(Boolean)
  }

  /**
   * Creates the group, with the settings that it has elsewhere, unless every broker group has it. Returns whether it
   * did.
   */
  async create(group: string): Promise<boolean> {
    checkGroupName(group)
    const brokers = await this.#connection.brokers()
    const configs = await Promise.all(withLeaders(brokers).map((broker) => this.#configOf(broker, group)))
    if (!configs.includes(undefined)) return false
    const config = configs.find(Boolean) ?? defaultGroupConfig(group)
    const attributes = new Map([...config.attributes].map(([name, value]) => [`+${name}`, value]))
    await defineGroup(this.#connection, brokers, { ...config, attributes })
    return true
  }

  /**
   * Binds a group to a parent topic, so that it consumes lite topics. Without `mustExist`, creates it if necessary.
   * @throws `CLIENT_OPTION` unless the topic exists and has the type `LITE`.
   */
  async bind(group: string, binding: LiteBinding, mustExist = false): Promise<void> {
    checkGroupName(group)
    const brokers = await this.#connection.brokers()
    const configs = await Promise.all(withLeaders(brokers).map((broker) => this.#configOf(broker, group)))
    const config = configs.find(Boolean) ?? (mustExist ? await this.get(group) : defaultGroupConfig(group))
    const attributes = bindingChanges(binding, config.attributes)
    const { topic } = binding
    if (!(await topicSettings(this.#connection, topic, {})).some(({ messageType }) => messageType === 'LITE')) {
      throw clientErrors.create(
        'CLIENT_OPTION',
        `${topic} is not a LITE topic; run: raftmq topic create ${commandWord(topic)} --type LITE`,
      )
    }
    await defineGroup(this.#connection, brokers, { ...config, attributes }, mustExist ? [] : undefined)
  }

  /**
   * Updates an existing group in its clusters, or only in `selector.broker`. `changes` maps RocketMQ setting names to
   * string values.
   * @throws `CLIENT_OPTION` for an unknown setting or an invalid value.
   */
  async change(group: string, changes: Readonly<Record<string, string>>, selector: BrokerSelector = {}): Promise<void> {
    checkGroupName(group)
    checkSelector('change', selector)
    checkStringRecord('changes', changes)
    const parsed = Object.entries(changes).map(([name, text]) => [name, parse(name, text)] as const)
    const fields = Object.fromEntries(parsed.filter(([name]) => !isAttribute(name)))
    const attributes = new Map(
      parsed.filter(([name]) => isAttribute(name)).map(([name, value]) => [`+${name}`, String(value)]),
    )
    const config = { ...(await this.get(group, selector)), attributes, ...fields }
    const brokers = await this.#connection.brokersOf(selector)
    const changed = ['attributes', ...Object.keys(fields)]
    if (selector.broker !== undefined) {
      for (const broker of brokers) await updateIn(this.#connection, broker, config, changed)
      return
    }
    // A cluster-wide definition has one value for each setting, so it would undo what was set in one broker group.
    const serving = brokers.length > 1 ? withLeaders(brokers) : []
    const own = await Promise.all(serving.map((broker) => this.#configOf(broker, group).catch(() => undefined)))
    const edited = own.flatMap((one) => (one === undefined ? [] : { ...one, attributes, ...fields }))
    if (edited.length < brokers.length || edited.every((one) => isDeepStrictEqual(one, edited[0]))) {
      return defineGroup(this.#connection, brokers, config, changed)
    }
    for (const [at, broker] of brokers.entries()) {
      await updateIn(this.#connection, broker, edited[at] ?? config, changed)
    }
  }

  /** Avoids GET_SUBSCRIPTIONGROUP_CONFIG, which would auto-create the group. Only RaftMQ brokers filter by `group`. */
  async #configOf(broker: BrokerGroup, group: string): Promise<SubscriptionGroupConfig | undefined> {
    const request = { code: RequestCode.GET_ALL_SUBSCRIPTIONGROUP_CONFIG, header: { group } }
    const response = await this.#connection.leader(broker, request)
    return decodeResponse(SubscriptionGroupWrapper, response.body).subscriptionGroupTable.get(group)
  }
}

export const defaultGroupConfig = (groupName: string): SubscriptionGroupConfig =>
  SubscriptionGroupConfig.decode(Buffer.from(JSON.stringify({ groupName })))

const updateIn = (
  connection: AdminConnection,
  broker: BrokerGroup,
  config: SubscriptionGroupConfig,
  changed?: readonly string[],
): Promise<unknown> =>
  connection.leader(broker, {
    code: RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP,
    header: { raftmqChanged: changed?.join() },
    body: SubscriptionGroupConfig.encode(config),
  })

/**
 * Creates or updates a consumer group in the clusters of `brokers`. Its `attributes` are changes. With `changed`, it
 * only updates, and RaftMQ brokers keep the other settings as they are by then.
 */
export async function defineGroup(
  connection: AdminConnection,
  brokers: readonly BrokerGroup[],
  config: SubscriptionGroupConfig,
  changed?: readonly string[],
): Promise<void> {
  const { attributes, subscriptionDataSet = null } = config
  const group = { ...config, subscriptionDataSet, attributes: Object.fromEntries(attributes) }
  await define(connection, brokers, {
    contract: definitionContracts.defineGroup,
    request: changed === undefined ? { group } : { group, mustExist: true, changed },
    inStockGroup: (broker) => updateIn(connection, broker, config),
  })
}

function parse(name: string, text: string): boolean | number | string {
  const parser = Object.hasOwn(settings, name) ? settings[name] : undefined
  if (parser === undefined) {
    throw clientErrors.create(
      'CLIENT_OPTION',
      `unknown group setting ${name}; expected one of ${Object.keys(settings).join(', ')}`,
    )
  }
  const value = parser(text)
  if (value !== undefined) return value
  throw clientErrors.create(
    'CLIENT_OPTION',
    `${name} must be ${parser === flag ? 'true or false' : 'an integer'}, got ${text}`,
  )
}
