/** The check of `raftmq doctor` for unconsumed messages that were or will be deleted, and for full topics. */
import type { RetentionReport } from '../../broker/extensions/topic-limits/operations.ts'
import { formatDuration } from '../../lib/durations.ts'

export interface ObservedRetention {
  readonly broker: string
  /** The report, or why there is none. */
  readonly report: RetentionReport | string
}

interface RetentionFinding {
  readonly severity: 'error' | 'warning' | 'skipped'
  readonly problem: string
  readonly fix: string
}

const GUIDE = '(docs/operations/retention.md)'
const LISTED_MAX = 10

const REASONS = {
  age: 'the maximum age of the topic',
  bytes: 'the size limit of the topic',
  purge: 'a purge',
  retention: 'fileReservedTime',
  disk: 'a filling disk',
} as const

const FIXES = {
  age: 'raise --max-age',
  bytes: 'raise --max-bytes',
  purge: '',
  retention: 'protect them with --max-backlog',
  disk: 'add space, or protect them with --max-backlog',
} as const

const warning = (problem: string, fix: string): RetentionFinding => ({ severity: 'warning', problem, fix })

export function* retention({
  retention: groups = [],
}: {
  readonly retention?: readonly ObservedRetention[]
}): Iterable<RetentionFinding> {
  for (const { broker, report } of groups) {
    if (typeof report === 'string') {
      yield {
        severity: 'skipped',
        problem: `${broker} did not report its retention: ${report}`,
        fix: 'Run the command again.',
      }
      continue
    }
    const messages = ({ topic, group, messages: count }: { topic: string; group: string; messages: number }): string =>
      `${count} ${count === 1 ? 'message' : 'messages'} of ${topic} in ${broker} that ${group === '' ? 'no consumer group has' : `${group} has not`} consumed`
    yield* listed(report.threatened, (threat) => {
      const when = threat.inMs === undefined || threat.inMs < 1_000 ? 'soon' : `in ${formatDuration(threat.inMs)}`
      return warning(
        `because of ${REASONS[threat.cause]}, the oldest of ${messages(threat)} will be deleted ${when}`,
        `Start or add consumers, ${FIXES[threat.cause]}, or delete a consumer group that is abandoned ${GUIDE}.`,
      )
    })
    yield* listed(report.deleted, (deleted) =>
      warning(
        `${deleted.causes.map((cause) => REASONS[cause]).join(' and ')} deleted ${messages(deleted)}, last at ${new Date(deleted.lastMs).toISOString()}`,
        `Tell the owner of the consumers. This is reported for a day; a backup may still have the messages ${GUIDE}.`,
      ),
    )
    yield* listed(report.full, ({ topic, limit, group }) =>
      warning(
        `${topic} rejects sends in ${broker} at its ${limit} limit${group ? `, because ${group} is behind` : ''}`,
        limit === 'bytes'
          ? `Purge the topic, or raise --max-bytes ${GUIDE}.`
          : `Start or add consumers, raise the limit, or leave an abandoned consumer group out with --backlog-groups ${GUIDE}.`,
      ),
    )
    yield* listed(report.overlong, ({ topic, maxAgeMs }) =>
      warning(
        `${broker} keeps its whole log for ${formatDuration(maxAgeMs)}, longer than fileReservedTime, because that is the maximum age of ${topic}`,
        `Run "raftmq config set fileReservedTime=${Math.ceil(maxAgeMs / 3_600_000)} --broker ${broker}", or lower the topic's --max-age ${GUIDE}.`,
      ),
    )
    if (report.pinnedBy !== undefined)
      yield warning(
        `${broker} cannot delete its oldest segments, because they have protected messages of ${report.pinnedBy}; if its disks fill up, it rejects all sends`,
        `Consume or purge those messages: "raftmq topic show ${report.pinnedBy}" names the consumer group ${GUIDE}.`,
      )
  }
}

function* listed<Item>(items: readonly Item[], describe: (item: Item) => RetentionFinding): Iterable<RetentionFinding> {
  yield* items.slice(0, LISTED_MAX).map(describe)
  if (items.length > LISTED_MAX)
    yield warning(
      `at least ${items.length - LISTED_MAX} more findings are like the last one`,
      'List them: raftmq call getRetentionReport --broker <name>.',
    )
}
