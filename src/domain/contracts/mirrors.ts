/**
 * The definition and status of a mirror, as brokers and the admin client exchange them (docs/operations/mirroring.md).
 */
import {
  arrayOf,
  type Guarded,
  isBoolean,
  isCount,
  isString,
  literal,
  maybe,
  shape,
  stringOf,
} from '../../lib/guards.ts'
import { Finding } from '../migration-findings.ts'
import { defineContracts, noFields, none, strings } from './contract.ts'
import * as field from './fields.ts'

/** A name, or a prefix followed by `*`. */
export const isTopicPattern = stringOf(256, /^(?:[%|\w-]+\*?|\*)$/)
export const matchesPattern = (pattern: string, topic: string): boolean =>
  pattern.endsWith('*') ? topic.startsWith(pattern.slice(0, -1)) : topic === pattern
export const isMirrorName = stringOf(64, /^[\w-]+$/)
const pem = stringOf(32_768)

/** How to reach the source cluster. Without `tls`, the connections are not encrypted. */
export const SourceAccess = shape({
  namesrvs: arrayOf(field.name, 16),
  credentials: maybe(shape({ accessKey: field.name, secretKey: field.shortText })),
  tls: maybe(
    shape({
      ca: maybe(pem),
      cert: maybe(pem),
      key: maybe(pem),
      servername: maybe(field.name),
      rejectUnauthorized: maybe(isBoolean),
    }),
  ),
})
export type SourceAccess = Guarded<typeof SourceAccess>

export const MirrorDefinition = shape({
  source: SourceAccess,
  /** The broker of the source that this group copies. */
  sourceBroker: field.name,
  /** The brokers of the source that other groups copy. */
  otherBrokers: arrayOf(field.name, 1_024),
  topics: arrayOf(isTopicPattern, 1_000),
  /** Whether topics that already have messages here are taken over. */
  adopts: isBoolean,
})
export type MirrorDefinition = Guarded<typeof MirrorDefinition>

/**
 *     copying ──▶ preparing ──▶ fencing ──▶ opening ──▶ promoted
 *        ◀───────────┴── cancelling ◀─┘     the point of no return
 */
export const MIRROR_PHASES = ['copying', 'preparing', 'fencing', 'cancelling', 'opening', 'promoted'] as const
export const MirrorPhase = literal(...MIRROR_PHASES)
export type MirrorPhase = Guarded<typeof MirrorPhase>

export const MirrorProblem = shape({
  kind: literal(
    'unreachable',
    'uncovered',
    'conflict',
    'unsupported',
    'deleted',
    'expired',
    'recreated',
    'truncated',
    'failing',
  ),
  topic: maybe(isString),
  queueId: maybe(isCount),
  /** What is wrong, and what to do. */
  message: isString,
})
export type MirrorProblem = Guarded<typeof MirrorProblem>

/** The length at which the lists of `MirrorProgress` are cut off. */
export const PROGRESS_LISTED_MAX = 20

export const MirrorProgress = shape({
  /** When the source last responded. Absent if it never has. */
  contactAtMs: maybe(isCount),
  /** Messages that the source is known to have, and this group lacks. */
  lagMessages: isCount,
  /** How long ago the copy was last known to be complete. */
  lagMs: isCount,
  topicCount: isCount,
  queueCount: isCount,
  /**
   * The queues that lag most. `end` and `sourceEnd` are the queue offsets of the next message, here and in the source.
   */
  behind: arrayOf(shape({ topic: isString, queueId: isCount, end: isCount, sourceEnd: isCount })),
  /** The first of `problemCount`. */
  problems: arrayOf(MirrorProblem),
  problemCount: isCount,
})
export type MirrorProgress = Guarded<typeof MirrorProgress>

/** Messages that were not in the queues of the source yet, or were unacknowledged there. */
export const Carried = shape({ scheduled: isCount, transactions: isCount, retries: isCount, popped: isCount })
export type Carried = Guarded<typeof Carried>

export const carriedText = ({ scheduled, transactions, retries, popped }: Carried): string =>
  `${scheduled} scheduled, ${transactions} in open transactions, ${retries} waiting for a retry, ${popped} unacknowledged`

/** The outcome of the latest promotion. */
export const Promotion = shape({
  atMs: isCount,
  /** Why it was refused or, once the mirror is promoted, what was left behind by force. */
  obstacles: strings,
  /** Whether the source was fenced and read to its end. */
  isComplete: isBoolean,
  carried: maybe(Carried),
})
export type Promotion = Guarded<typeof Promotion>

/**
 * The topics in which consumers may have read more in the source than a promotion has copied. Only those need a gap.
 * The end of a source is known only if it was fenced.
 */
export function uncopiedTopics(promotion: Promotion | undefined, progress: MirrorProgress): string[] | 'all' {
  if (promotion?.isComplete !== true) return 'all'
  if (promotion.obstacles.length === 0) return []
  const { behind, problems } = progress
  const topics = [...behind, ...problems.filter(({ kind }) => kind !== 'uncovered')].map(({ topic }) => topic)
  const isCutOff = Math.max(behind.length, problems.length) >= PROGRESS_LISTED_MAX
  return !isCutOff && topics.every(isString) ? [...new Set(topics)].sort() : 'all'
}

/** A mirror in one broker group. Once it is promoted, `progress` is that of the promotion. */
export const MirrorState = shape({
  name: isString,
  namesrvs: strings,
  sourceBroker: isString,
  topics: strings,
  isTls: isBoolean,
  accessKey: maybe(isString),
  phase: MirrorPhase,
  progress: MirrorProgress,
  promotion: maybe(Promotion),
})
export type MirrorState = Guarded<typeof MirrorState>

const named = { name: isMirrorName }

export const mirrorContracts = defineContracts({
  /**
   * The brokers of a source that have selected topics, or cannot be asked. `topics` are the patterns that match there,
   * and `obstacles` says why this group could not copy that broker. The entry of `sourceBroker` also has the `findings`
   * of the preflight.
   */
  inspectMirrorSource: {
    request: shape({
      ...named,
      source: SourceAccess,
      topics: MirrorDefinition.fields.topics,
      adopts: isBoolean,
      sourceBroker: maybe(field.name),
    }),
    result: arrayOf(
      shape({
        brokerName: isString,
        topics: strings,
        error: maybe(isString),
        obstacles: strings,
        findings: maybe(arrayOf(Finding)),
      }),
    ),
  },
  /** Creates a mirror in this group, or replaces the definition of one that is copying. */
  setMirror: { request: shape({ ...named, ...MirrorDefinition.fields, mustExist: maybe(isBoolean) }), result: none },
  /**
   * Stops copying, and makes the topics ordinary ones. The source is not changed. Returns whether the mirror existed.
   */
  deleteMirror: { request: shape(named), result: isBoolean },
  /** `fences` are the topics of this group that the promotion of a standby has closed, by the name of its mirror. */
  listMirrors: {
    request: noFields,
    result: shape({
      mirrors: arrayOf(MirrorState),
      fences: arrayOf(shape({ name: isString, topicCount: isCount, topics: strings })),
    }),
  },
  /**
   * Rehearses a promotion without fencing the source. Returns what would block it, and the findings that are not
   * `accepted`.
   */
  checkMirrorPromotion: {
    request: shape({ ...named, accepted: maybe(arrayOf(field.keyword, 64)) }),
    result: strings,
  },
  /**
   * Begins a promotion, or forces one that has begun. `listMirrors` shows its phase and outcome. It is safe to repeat.
   */
  promoteMirror: { request: shape({ ...named, force: maybe(isBoolean) }), result: none },
  cancelMirrorPromotion: { request: shape(named), result: none },
  /**
   * Resumes copying the stopped queues. Returns the number of those queues, and the number of messages that are
   * discarded here because they differ from the source.
   */
  resyncMirror: {
    request: shape({ ...named, topic: maybe(field.name), isDryRun: maybe(isBoolean) }),
    result: shape({ queues: isCount, messages: isCount }),
  },
  /** Opens the topics that the mirror `name` has fenced, or only those of the fence `id`. Returns their number. */
  unfenceTopics: { request: shape({ ...named, id: maybe(field.keyword) }), result: isCount },
})
