/**
 * The configuration of a running node, as administrators read it (26) and change it (25, RocketMQ Configuration). What is
 * asked anew for each request, or each time that old segments are looked for, can be changed while the node runs: on this
 * node alone, and for good where it has a file.
 */
import type { Clock } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type { Option, OptionTable } from '../../lib/options.ts'
import { formatProperties, parseRemoteProperties } from '../../lib/properties.ts'
import { refusal } from '../common/errors.ts'
import { type Mode, modeOf } from './mode.ts'
import { brokerOptionTable } from './options-table.ts'
import { brokerKeys, type BrokerConfiguration, type BrokerOptions } from './options.ts'

/** Keys that are the group's, not this node's: a change of them goes through the log. */
const ofGroup = ['flushDiskType', 'raftReplication'] as const satisfies readonly (keyof typeof brokerOptionTable)[]

/** The log says these, whatever a file does. */
const byLog: readonly string[] = [...ofGroup, 'dLegerPeers']
const shared: readonly string[] = Object.entries(brokerOptionTable)
  .filter(([key, { scope }]) => scope === 'group' && !byLog.includes(key))
  .map(([key]) => key)

/** What an update asks of the group. */
export type GroupChange = Partial<Pick<BrokerOptions, (typeof ofGroup)[number]>>

export interface LiveConfigurationDeps {
  readonly clock: Clock
  readonly log: Log
  /** Writes changed keys into the file that the next start reads; throws if it cannot. Undefined: the embedding program owns the settings. */
  readonly saveSettings?: ((changes: ReadonlyMap<string, string>) => void) | undefined
}

export class LiveConfiguration {
  /** Changes in place: whoever holds it sees the new values. */
  readonly options: BrokerOptions
  /** What the node's file says of the mode. */
  readonly fileMode: Partial<Mode>
  readonly #effective: Map<string, string>
  readonly #deps: LiveConfigurationDeps
  #counter = 0
  #changedMs: number
  #changed: () => void = () => {}

  constructor({ options, effective, said }: BrokerConfiguration, deps: LiveConfigurationDeps) {
    this.options = { ...options }
    const { flush, replication } = modeOf(options)
    this.fileMode = {
      ...(said.has('flushDiskType') && { flush }),
      ...(said.has('raftReplication') && { replication }),
    }
    this.#effective = new Map(effective)
    this.#deps = deps
    this.#changedMs = deps.clock.nowMs()
  }

  /** `changed` is called when settings were changed, in place of whoever was to be called before: of nodes that follow one another. */
  onChange(changed: () => void): void {
    this.#changed = changed
  }

  /** A slave joined its group under `nodeId`. */
  joinedAs(nodeId: string): void {
    Object.assign(this.options, { nodeId, peers: this.options.peers.map((place) => ({ ...place, id: nodeId })) })
  }

  get text(): string {
    return formatProperties(this.#effective)
  }

  /** What has to be the same on all nodes of a group; of passwords nothing but whether there is one. */
  get groupSettings(): Readonly<Record<string, string>> {
    return Object.fromEntries(shared.map((key) => [key, this.#effective.get(key) ?? '']))
  }

  get version(): { readonly counter: number; readonly stateVersion: number; readonly timestamp: number } {
    return { counter: this.#counter, stateVersion: 0, timestamp: this.#changedMs }
  }

  /** The log says what the mode is: shown in place of the file's. */
  showMode(values: Required<GroupChange>): void {
    for (const key of ofGroup) this.#effective.set(key, values[key])
  }

  /**
   * Takes all entries of a `.properties` text, or none. Throws BROKER_INVALID_PARAMETER. Returns what is left to be done
   * by the group: its keys are not changed here. `unsaved` is set if the change applies but will be lost on restart.
   */
  update(text: string): GroupChange & { readonly unsaved?: string } {
    const { entries } = parse(text)
    const values: Record<string, unknown> = {}
    const group: Record<string, unknown> = {}
    for (const { key, value } of entries) {
      if (this.options.configBlackList.split(';').some((listed) => listed.trim() === key)) {
        throw refusal('BROKER_NO_PERMISSION', `${key} cannot be changed remotely: it is in configBlackList`)
      }
      const option = optionOf(key)
      const parsed = option.parse(value)
      if (parsed === undefined) {
        throw refusal('BROKER_INVALID_PARAMETER', `${key}=${value} is impossible: it must be ${option.allowed}`)
      }
      if (ofGroup.some((name) => name === key)) group[key] = parsed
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
    this.#changed()
    return unsaved === undefined ? group : { ...group, unsaved }
  }

  /** The one rule of `options.ts` between a key that may change and another: its file would not start the node again. */
  #checkSize(bytes: unknown): void {
    const { maxInFlightBytes } = this.options
    if (typeof bytes !== 'number' || bytes < maxInFlightBytes) return
    const why = `it must be below maxInFlightBytes (${maxInFlightBytes})`
    throw refusal('BROKER_INVALID_PARAMETER', `maxMessageSize=${bytes} is impossible: ${why}`)
  }

  /** Returns why it failed. The change still applies, as in RocketMQ, so that a node with a read-only file can be drained. */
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

function optionOf(key: string): Option<unknown> {
  const table: OptionTable = brokerOptionTable
  const option = Object.hasOwn(table, key) ? table[key] : undefined
  if (option?.isLive === true) return option
  throw refusal('BROKER_INVALID_PARAMETER', whyNot(key))
}

function whyNot(key: string): string {
  const isHonoured = brokerKeys.of(key).class === 'honoured'
  return isHonoured ? `${key} cannot be changed while the broker runs` : brokerKeys.whyNot(key)
}

function parse(text: string): ReturnType<typeof parseRemoteProperties> {
  try {
    return parseRemoteProperties(text, 'request')
  } catch (error) {
    throw refusal('BROKER_INVALID_PARAMETER', `the configuration cannot be read: ${String(error)}`)
  }
}
