/**
 * The configuration of a running node, for GET_BROKER_CONFIG and UPDATE_BROKER_CONFIG (RocketMQ Configuration). Options
 * that are read on every use can be changed at runtime. A change applies only to this node, and is saved to its
 * configuration file if it has one.
 */
import type { Clock } from '../../../lib/clock.ts'
import { errorMessage } from '../../../lib/errors.ts'
import type { Log } from '../../../lib/log.ts'
import type { Option, OptionTable } from '../../../lib/options.ts'
import { formatProperties, parseRemoteProperties } from '../../../lib/properties.ts'
import { brokerError } from '../common/errors.ts'
import { type Mode, modeOf } from './mode.ts'
import { brokerOptionTable } from './options-table.ts'
import { brokerKeys, type BrokerConfiguration, type BrokerOptions } from './options.ts'

/** Keys that belong to the group. Changes to them are replicated through the log. */
const groupKeys = ['flushDiskType', 'raftReplication'] as const satisfies readonly (keyof typeof brokerOptionTable)[]

/** Keys for which the log overrides the configuration file. */
const replicatedKeys: readonly string[] = [...groupKeys, 'dLegerPeers']
const sharedKeys: readonly string[] = Object.entries(brokerOptionTable)
  .filter(([key, { scope }]) => scope === 'group' && !replicatedKeys.includes(key))
  .map(([key]) => key)

/** The part of an update that must be replicated. */
export type GroupChange = Partial<Pick<BrokerOptions, (typeof groupKeys)[number]>>

export interface LiveConfigurationDeps {
  readonly clock: Clock
  readonly log: Log
  /** Saves changed keys to the configuration file, or throws. Undefined if an embedding program owns the settings. */
  readonly saveSettings?: ((changes: ReadonlyMap<string, string>) => void) | undefined
}

export class LiveConfiguration {
  /** Mutated in place, so holders of this object see new values. */
  readonly options: BrokerOptions
  /** The durability mode set in the node's configuration file. */
  readonly fileMode: Partial<Mode>
  readonly #effective: Map<string, string>
  readonly #deps: LiveConfigurationDeps
  #counter = 0
  #changedMs: number
  #listener: () => void = () => {}

  constructor({ options, effective, explicit }: BrokerConfiguration, deps: LiveConfigurationDeps) {
    this.options = { ...options }
    const { flush, replication } = modeOf(options)
    this.fileMode = {
      ...(explicit.has('flushDiskType') && { flush }),
      ...(explicit.has('raftReplication') && { replication }),
    }
    this.#effective = new Map(effective)
    this.#deps = deps
    this.#changedMs = deps.clock.nowMs()
  }

  /**
   * Sets the change listener. It replaces the previous one, because this object outlives a node that is restarted in
   * place.
   */
  onChange(listener: () => void): void {
    this.#listener = listener
  }

  /** Records the node id that the master assigned to this slave. */
  joinedAs(nodeId: string): void {
    Object.assign(this.options, { nodeId, peers: this.options.peers.map((peer) => ({ ...peer, id: nodeId })) })
  }

  get text(): string {
    return formatProperties(this.#effective)
  }

  /** The settings that must match on all nodes of a group. Passwords are masked. */
  get groupSettings(): Readonly<Record<string, string>> {
    return Object.fromEntries(sharedKeys.map((key) => [key, this.#effective.get(key) ?? '']))
  }

  get version(): { readonly counter: number; readonly stateVersion: number; readonly timestamp: number } {
    return { counter: this.#counter, stateVersion: 0, timestamp: this.#changedMs }
  }

  /** Reports the replicated durability mode instead of the configured one. */
  setReportedMode(values: Required<GroupChange>): void {
    for (const key of groupKeys) this.#effective.set(key, values[key])
  }

  /**
   * Applies all entries of a `.properties` text, or none. Throws `BROKER_INVALID_PARAMETER`. Group-level keys are not
   * applied but returned, for the caller to replicate. `unsaved` is set if the change will be lost on restart.
   */
  update(text: string): GroupChange & { readonly unsaved?: string } {
    const { entries } = parse(text)
    const values: Record<string, unknown> = {}
    const group: Record<string, unknown> = {}
    for (const { key, value } of entries) {
      if (this.options.configBlackList.split(';').some((listed) => listed.trim() === key)) {
        throw brokerError('BROKER_NO_PERMISSION', `${key} cannot be changed remotely: it is in configBlackList`)
      }
      const option = optionOf(key)
      const parsed = option.fromText(value)
      if (parsed === undefined) {
        throw brokerError('BROKER_INVALID_PARAMETER', `${key}=${value} is invalid: it must be ${option.allowed}`)
      }
      if (groupKeys.some((name) => name === key)) group[key] = parsed
      else values[key] = parsed
    }
    this.#checkSize(values['maxMessageSize'])
    Object.assign(this.options, values)
    const changes = entries
      .filter(({ key }) => Object.hasOwn(values, key))
      .map(({ key, value }) => [key, value] as const)
    for (const [key, value] of changes) this.#effective.set(key, value)
    this.#counter++
    this.#changedMs = this.#deps.clock.nowMs()
    const unsaved = changes.length > 0 ? this.#save(new Map(changes)) : undefined
    this.#listener()
    return unsaved === undefined ? group : { ...group, unsaved }
  }

  /**
   * Enforces the only cross-option rule in `options.ts` that involves a live option, so that the saved file stays
   * valid.
   */
  #checkSize(bytes: unknown): void {
    const { maxInFlightBytes } = this.options
    if (typeof bytes !== 'number' || bytes < maxInFlightBytes) return
    const reason = `it must be below maxInFlightBytes (${maxInFlightBytes})`
    throw brokerError('BROKER_INVALID_PARAMETER', `maxMessageSize=${bytes} is invalid: ${reason}`)
  }

  /**
   * Returns a warning on failure. As in RocketMQ, the change still applies, so a node with a read-only file can be
   * drained.
   */
  #save(changes: ReadonlyMap<string, string>): string | undefined {
    try {
      this.#deps.saveSettings?.(changes)
      return undefined
    } catch (error) {
      const fields = { keys: [...changes.keys()].join(', '), reason: errorMessage(error) }
      this.#deps.log.warn(fields, 'changed settings were not saved and will be lost on restart')
      return `applied, but not saved, so it will be lost on restart: ${fields.reason}`
    }
  }
}

/** The settings of an update, for the audit log. A value is shown only if it is valid for an option that is not secret. */
export function shownSettings(text: string): Readonly<Record<string, string>> {
  const table: OptionTable = brokerOptionTable
  try {
    // A line that is not a known setting may be a part of a secret.
    const known = parse(text).entries.filter(({ key }) => Object.hasOwn(table, key))
    return Object.fromEntries(
      known.map(({ key, value }) => {
        const option = table[key]
        const isShown = option?.isLive === true && option.isSecret !== true && option.fromText(value) !== undefined
        return [key, isShown ? value : '******']
      }),
    )
  } catch {
    return {}
  }
}

function optionOf(key: string): Option<unknown> {
  const table: OptionTable = brokerOptionTable
  const option = Object.hasOwn(table, key) ? table[key] : undefined
  if (option?.isLive === true) return option
  throw brokerError('BROKER_INVALID_PARAMETER', rejectionReason(key))
}

function rejectionReason(key: string): string {
  const isHonoured = brokerKeys.of(key).class === 'honoured'
  return isHonoured ? `${key} cannot be changed while the broker is running` : brokerKeys.rejectionMessage(key)
}

function parse(text: string): ReturnType<typeof parseRemoteProperties> {
  try {
    return parseRemoteProperties(text, 'request')
  } catch (error) {
    throw brokerError('BROKER_INVALID_PARAMETER', `cannot parse the configuration: ${String(error)}`)
  }
}
