/**
 * Converts the store of a stopped RocketMQ broker into the data directory of a node. One pass verifies
 * the source and plans, a second one writes the log, and a third one reads it back.
 */
import { createHash } from 'node:crypto'
import {
  type BrokerConfiguration,
  type BrokerOptions,
  readBrokerOptions,
} from '../../broker/foundation/config/options.ts'
import { nextTurn } from '../../lib/clock.ts'
import { maskedIfSecret } from '../../lib/options.ts'
import { formatProperties, type Properties, propertiesOf } from '../../lib/properties.ts'
import type { Host } from '../../message/record.ts'
import { SystemTopic } from '../../message/topic-name.ts'
import { canonicalIp, ipBytes } from '../../lib/hosts.ts'
import { thisMachine } from '../../process/machine.ts'
import { configuredMembership } from '../../server/core-options.ts'
import { openPlainAcl } from '../../server/main.ts'
import type { BrokerParts } from '../../server/running-broker.ts'
import { compareSettings, equivalentSettings } from './configuration.ts'
import { Converter, type Tally } from './convert.ts'
import { definitionsOf } from './definitions.ts'
import { checkDestination, checkSpace, Destination, isResumable, offlineTables, rehearse } from './destination.ts'
import { migrationErrors, refused } from './errors.ts'
import { describeFindings, type Finding, type FindingKind, Findings } from '../../domain/migration-findings.ts'
import { StockStore } from './stock-store.ts'
import { type DledgerTail, type Plan, type QueuePlan, Survey } from './survey.ts'

export type Phase = 'checking' | 'counting' | 'copying' | 'verifying'

export interface MigrationDeps {
  /** The source's `storePathRootDir`. */
  readonly source: string
  /** The source's configuration file. */
  readonly sourceProperties?: Properties | undefined
  /** The `users.json` that was exported from the source while it ran. */
  readonly usersFile?: string | undefined
  /** That of the destination. A dry run defaults to the equivalent of the source's. */
  readonly configuration: BrokerConfiguration | undefined
  readonly parts: BrokerParts
  readonly isDryRun?: boolean | undefined
  readonly accepted?: readonly FindingKind[] | undefined
  readonly signal?: AbortSignal | undefined
  readonly progress?: ((phase: Phase) => (doneBytes: number, totalBytes: number) => void) | undefined
}

export interface MigrationReport {
  readonly broker: string
  /** Equal on the nodes of a group, and only if their logs are equal. */
  readonly logId: string
  /** The size of the source's CommitLog, and of the messages that are copied from it. */
  readonly sourceBytes: number
  readonly bytes: number
  /** What an interrupted attempt had already written. */
  readonly resumedBytes: number
  readonly counts: Readonly<
    Record<
      'topics' | 'groups' | 'users' | 'offsets' | 'messages' | 'delayed' | 'timers' | 'transactions' | 'popped',
      number
    >
  >
  readonly dledger: DledgerTail | undefined
  readonly queues: readonly QueueReport[]
  readonly findings: readonly (Finding & { readonly isAccepted: boolean })[]
  readonly notes: readonly string[]
  /** The equivalent of the source's configuration, in `.properties` syntax. Passwords are masked. */
  readonly configuration: string
}

export interface QueueReport extends Omit<QueuePlan, 'firstOffset' | 'survivors'> {
  readonly checksum: number
}

/** Rejects with `MIGRATION_*`, or the signal's reason. The destination can be started only after this resolves. */
export async function migrate(deps: MigrationDeps): Promise<MigrationReport> {
  const { parts, isDryRun = false, accepted = [] } = deps
  const findings = new Findings()
  const nowMs = parts.clock.nowMs()
  const store = new StockStore(deps.source, deps.sourceProperties, findings, nowMs)
  const settings = equivalentSettings(store)
  const configuration =
    deps.configuration ?? readBrokerOptions(propertiesOf(Object.fromEntries(settings), 'the source'), thisMachine())
  const { options } = configuration
  if (deps.configuration !== undefined || !isDryRun) await checkDestination(options, store.root)
  // A node does not start with an ACL that it cannot read.
  if (options.aclEnable) (await openPlainAcl(options, parts)).close()
  const definitions = definitionsOf(store, deps.usersFile, findings)
  compareSettings(store, definitions, configuration, findings)
  const checkAccepted = (): void => {
    const open = findings.all.filter(({ kind }) => !accepted.includes(kind))
    if (open.length > 0 && !isDryRun) throw refused(describeFindings(open))
  }
  checkAccepted()

  const { start = 0 } = store.files[0] ?? {}
  const filesBytes = store.files.reduce((sum, file) => sum + file.bytes, 0)
  const checking = progressOf(deps, 'checking')
  const progress = (offset: number): Promise<void> => checking(Math.min(offset - start, filesBytes - 1), filesBytes)
  const hasBuiltInAge = !configuration.explicit.has('fileReservedTime')
  const plan = await new Survey({ store, definitions, options, hasBuiltInAge, findings, nowMs, progress }).run()
  if (filesBytes > 0) await checking(filesBytes, filesBytes)
  store.checkUnchanged()
  const bytes = total([...plan.queues.values()], (queue) => queue.bytes)
  if (deps.configuration !== undefined) await checkSpace(options, bytes, parts, findings)
  checkAccepted()

  const storeHost = storeHostOf(options)
  const logId = logIdOf(store, plan, options, { storeHost, version: parts.version })
  const destination = isDryRun ? undefined : new Destination(options, parts, logId)
  if (isDryRun && deps.configuration !== undefined) await isResumable(options, logId)
  const replicated = destination?.replicated ?? offlineTables(options, parts, () => undefined)
  const converter = new Converter({ store, plan, tables: replicated.tables, storeHost })
  const sourceBytes = plan.endOffset - plan.startOffset
  let resumedBytes = 0
  try {
    resumedBytes = (await destination?.open(plan.firstMs)) ?? 0
    const copying = progressOf(deps, isDryRun ? 'counting' : 'copying')
    for (const entry of converter.entries()) {
      if (destination === undefined) rehearse(replicated, entry)
      else await destination.append(entry)
      await copying(Math.min(converter.offset - start, sourceBytes - 1), sourceBytes)
    }
    if (sourceBytes > 0) await copying(sourceBytes, sourceBytes)
    if (destination !== undefined) await verify(destination, plan, converter.tally, progressOf(deps, 'verifying'))
    store.checkUnchanged()
    await destination?.complete()
  } catch (error) {
    await destination?.abandon().catch(() => undefined)
    throw error
  }

  const { tally } = converter
  const queues = [...plan.queues].map(([key, { topic, queueId, min, max, ...queue }]) => {
    return { topic, queueId, min, max, bytes: queue.bytes, messages: 0, checksum: 0, ...tally.queues.get(key) }
  })
  return {
    broker: options.brokerName,
    logId,
    sourceBytes,
    bytes,
    resumedBytes,
    counts: {
      topics: definitions.topics.size,
      groups: definitions.groups.length,
      users: definitions.users.length,
      offsets: total(plan.definitions.offsets, ({ offsets }) => offsets.size),
      messages: total(queues, ({ messages }) => messages),
      delayed: tally.countOf(SystemTopic.schedule),
      timers: tally.countOf(SystemTopic.timer),
      transactions: tally.countOf(SystemTopic.transactionHalf),
      popped: total(plan.pops, ({ offsets }) => offsets.length),
    },
    dledger: plan.dledger,
    queues,
    findings: findings.all.map((finding) => ({ ...finding, isAccepted: accepted.includes(finding.kind) })),
    notes: findings.notes,
    configuration: formatProperties([...settings].map(([key, value]) => [key, maskedIfSecret(key, value)])),
  }
}

const total = <Row>(rows: readonly Row[], of: (row: Row) => number): number =>
  rows.reduce((sum, row) => sum + of(row), 0)

/** The returned function also lets the event loop run, so that a signal is noticed. */
function progressOf({ progress, signal, parts }: MigrationDeps, phase: Phase) {
  const report = progress?.(phase)
  return async (doneBytes: number, totalBytes: number): Promise<void> => {
    report?.(doneBytes, totalBytes)
    await nextTurn(parts.clock)
    signal?.throwIfAborted()
  }
}

/** An address that leads to the group, if all of its nodes are sure to choose the same one. */
function storeHostOf({ peers, advertised, stableAddress }: BrokerOptions): Host | undefined {
  const address = peers.length === 1 ? advertised : stableAddress
  const ip = address && canonicalIp(address.host)
  return address === undefined || ip === undefined ? undefined : { ip: ipBytes(ip), port: address.port }
}

/**
 * A digest of everything that the entries depend on. Nodes that were migrated from different stores reject each other.
 */
function logIdOf(store: StockStore, plan: Plan, options: BrokerOptions, more: object): string {
  const { queues, definitions, pops, checksum, endOffset } = plan
  const { mappedFileSizeCommitLog, messageDelayLevel } = options
  const progress = [store.offsets, store.delayOffsets, store.timerProgress]
  const settings = [configuredMembership(options), mappedFileSizeCommitLog, messageDelayLevel, more]
  const hash = createHash('sha256')
  for (const part of [queues, definitions, pops, checksum, endOffset, progress, settings]) {
    hash.update(JSON.stringify(part, (_key, value: unknown) => (value instanceof Map ? [...value] : value)))
  }
  return hash.digest().toString('hex', 0, 16)
}

/** Compares the messages on disk with those of the source, and the destination's queues with the plan. */
async function verify(
  destination: Destination,
  plan: Plan,
  expected: Tally,
  progress: ReturnType<typeof progressOf>,
): Promise<void> {
  const found = await destination.tally(progress)
  const { store } = destination.state
  for (const key of new Set([...plan.queues.keys(), ...expected.queues.keys(), ...found.queues.keys()])) {
    const planned = plan.queues.get(key)
    const bounds = planned && store.queueBounds(planned.topic, planned.queueId)
    // Until the node runs, its queues begin after their survivors.
    const start = planned?.survivors && { min: planned.survivors.end }
    const [source, copy] = [
      { ...expected.queues.get(key), ...planned, ...start },
      { ...found.queues.get(key), ...bounds },
    ].map(
      ({ messages = 0, checksum = 0, min = 0, max = messages }) =>
        `${messages} messages from ${min} to ${max} with checksum ${checksum}`,
    )
    if (source === copy) continue
    const message = `queue ${key} has ${source} in the source, but ${copy} in the destination; check the disks, empty it and retry`
    throw migrationErrors.create('MIGRATION_MISMATCH', message)
  }
}
