/**
 * What a move to this group would change or lose, as far as settings and definitions show it. `raftmq migrate` checks
 * the same.
 */
import type { Findings } from '../../../domain/migration-findings.ts'
import { LimitAttribute } from '../../../domain/topic-flags.ts'
import type { BrokerOptions } from '../../foundation/config/options.ts'
import { delays } from '../../foundation/config/options-values.ts'
import { isCompacted, type TopicConfig } from '../../foundation/metadata/topics.ts'

/** Returns the value of a broker setting, or undefined if it is unknown. */
type Setting = (key: string) => string | undefined

export interface PreflightSource {
  /** Whether it is RocketMQ. */
  readonly isStock: boolean
  readonly setting: Setting
  /** The topics that are to be moved or mirrored. */
  readonly topics: readonly TopicConfig[]
}

const ACCESS_KEYS = ['aclEnable', 'authenticationEnabled', 'authorizationEnabled'] as const

/**
 * The settings under which RocketMQ keeps pending state in RocksDB, where neither a request nor a migration can read
 * it.
 */
const UNREADABLE = [
  ['rocksdb-timers', 'timerRocksDBEnable', 'timer messages'],
  ['rocksdb-transactions', 'transRocksDBEnable', 'open transactions'],
  ['rocksdb-pop', 'popConsumerKVServiceEnable', 'unacknowledged POP messages'],
] as const

const isEnabled = (setting: Setting, key: string): boolean => setting(key)?.toLowerCase() === 'true'

export function preflight(source: PreflightSource, destination: BrokerOptions, findings: Findings): void {
  const { setting, topics } = source
  const disabled = ACCESS_KEYS.filter((key) => isEnabled(setting, key) && !destination[key])
  findings.list('access-control', 'the destination does not enable', disabled)
  findRejectedClients(setting, destination, findings)
  const hours = Number(setting('fileReservedTime') ?? 0)
  const ownHours = destination.fileReservedTime
  if (hours > ownHours) {
    findings.add('retention', `fileReservedTime is ${hours} hours at the source, but ${ownHours} at the destination`)
  }
  const levels = delays.fromText(setting('messageDelayLevel') ?? '')
  const ownLevels = destination.messageDelayLevel
  if (levels !== undefined && levels.length > 0 && levels.join() !== ownLevels.join()) {
    findings.add(
      'delay-levels',
      `messageDelayLevel is ${delays.toText(levels)} at the source, but ${delays.toText(ownLevels)} at the destination`,
    )
  }
  if (!source.isStock) return
  const shorter = topics.flatMap(({ topicName, attributes }) => {
    const reserved = Number(attributes[LimitAttribute.reserveTime] ?? -1)
    return reserved >= 0 && reserved < ownHours ? `${topicName} (${reserved} hours)` : []
  })
  findings.list(
    'retention',
    'RocketMQ applies reserve.time only to its tiered store, but RaftMQ enforces it for',
    shorter,
  )
  if (setting('enableCompaction')?.toLowerCase() === 'false') {
    const compacted = topics.flatMap((config) => (isCompacted(config) ? config.topicName : []))
    findings.list('retention', 'the source has enableCompaction=false, but RaftMQ compacts', compacted)
  }
  const plugIn = setting('messageStorePlugIn') ?? ''
  if (plugIn !== '') findings.add('tiered-store', `the source has a store plug-in (${plugIn})`)
  findUnreadableState(setting, findings)
}

/**
 * Finds the credentials and TLS settings that only the destination requires. Applications are only known to meet the
 * source's requirements, so any further one may lock them out.
 */
function findRejectedClients(setting: Setting, destination: BrokerOptions, findings: Findings): void {
  const enabled = ACCESS_KEYS.filter((key) => destination[key] && !isEnabled(setting, key))
  findings.list('credentials', 'applications may lack credentials, because only the destination enables', enabled)
  const demands = [
    ['tls.server.mode', 'enforcing'],
    ['tls.server.need.client.auth', 'require'],
  ] as const
  const added = demands.filter(([key, value]) => destination[key] === value && setting(key) !== value)
  findings.list(
    'tls',
    'applications may not be set up for TLS, because only the destination is known to have',
    added.map((demand) => demand.join('=')),
  )
}

export function findUnreadableState(setting: Setting, findings: Findings): void {
  for (const [kind, key, what] of UNREADABLE) {
    if (isEnabled(setting, key)) {
      findings.add(kind, `the source has ${key}=true, so its ${what} are in RocksDB and cannot be transferred`)
    }
  }
}
