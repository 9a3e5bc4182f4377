import { expect, test } from 'vitest'
import {
  truncatedQueuesText,
  lossesText,
  corruptMessagesText,
} from '../../../src/cli/commands/cluster/data-loss-report.ts'
import { lossCommands, Losses } from '../../../src/broker/foundation/metadata/losses.ts'
import type { Command } from '../../../src/broker/foundation/common/ports.ts'
import { statusOf } from '../../support/node-status.ts'

const textOf = (...commands: readonly Command[]): string => textAfter({}, ...commands)

function textAfter(resentMessages: Record<number, number>, ...commands: readonly Command[]): string {
  const table = new Losses()
  for (const { op, args } of commands) table.apply(op, args)
  return lossesText(statusOf({ losses: JSON.stringify(table.all) }), [
    { id: 'n0', dataDirectory: '/my data', resentMessages },
  ])
}

const election = { term: 9, maxBytes: 67_000_000, isUnclean: false }
const declaration = { ...election, leaseMs: 1_000, acknowledgedFromMs: 28_600, acknowledgedUntilMs: 60_000 }
const declared = lossCommands.declare(declaration)
const INTERVAL =
  '  Messages acknowledged between 1970-01-01T00:00:28.600Z and 1970-01-01T00:01:00.000Z may be lost (election in term 9).'
const SAVED =
  '    To list the saved messages, run on n0: raftmq lost list --dir "/my data"\n' +
  '    To send them again, run on n0: raftmq lost resend --dir "/my data"\n'
const RESEND = '    Have the producers resend the messages of that interval that are not saved.\n'
const early = lossCommands.early({ term: 8, maxBytes: 67_000_000 })
const report = (messages: number, corruptBytes = 0, term = 8): Command =>
  lossCommands.seen(term, { node: 'n0', messages, bytes: messages * 7, corruptBytes })

test('shows the interval of an unconfirmed loss and hides an election that lost nothing', () => {
  expect(textOf(early, declared)).toBe(
    `${INTERVAL} Their number is unknown until the former leader rejoins.\n` +
      `    Start the former leader with its data directory, so that it saves what was lost.\n${RESEND}`,
  )
  expect(textOf(early, declared, report(0))).toBe('')
})

test('keeps a loss unconfirmed if only the leader of another term has lost nothing', () => {
  expect(textOf(early, declared, report(0, 0, 5))).toBe(textOf(early, declared))
})

test('shows how to resend the messages that the former leaders have saved', () => {
  expect(textOf(early, declared, report(1, 0, 5), report(2))).toBe(
    `${INTERVAL} Their number is at most 3, and all are saved.\n${SAVED}`,
  )
})

test('advises no resend of the messages that have been resent', () => {
  const saved = [early, declared, report(1, 0, 5), report(2)]
  expect(textAfter({ 5: 1, 8: 1 }, ...saved)).toContain(SAVED)
  expect(textAfter({ 5: 1, 8: 2 }, ...saved)).toBe('')
  expect(textAfter({ 8: 1 }, early, declared, report(1, 4_096))).toMatch(/Saved messages: 1\.\n {4}Have the producers/)
})

test('gives no number if the former leader could not read everything that it acknowledged', () => {
  const unknown = `${INTERVAL} Their number cannot be known, because a node lost power or has corrupt entries.`
  expect(textOf(early, declared, report(0, 4_096))).toBe(`${unknown}\n${RESEND}`)
  expect(textOf(early, declared, report(1, 4_096))).toBe(`${unknown} Saved messages: 1.\n${SAVED}${RESEND}`)
})

test('describes a power loss once, and without a number, whatever the former leader reports', () => {
  const unclean = lossCommands.declare({ ...declaration, isUnclean: true })
  const unknown = `${INTERVAL} Their number cannot be known, because the logs may be incomplete, as after a power loss.`
  expect(textOf(early, unclean, report(0, 67_000_000))).toBe(`${unknown}\n${RESEND}`)
  expect(textOf(early, unclean, report(1))).toBe(`${unknown} Saved messages: 1.\n${SAVED}${RESEND}`)
})

test('says that the interval is unknown below level 4, and that a single-node recovery has no bound', () => {
  expect(textOf(lossCommands.open({ ...election, maxBytes: Infinity, isUnclean: true }))).toBe(
    '  Messages may be lost (election in term 9). It is unknown when they were acknowledged. ' +
      'Their number cannot be known, because the group was restored, or recovered from a single node.\n' +
      '    Have the producers check what they sent before that election, and resend what is missing.\n',
  )
  expect(JSON.stringify(statusOf({ losses: '[{"term":9,"maxBytes":null,"isUnclean":true}]' }).losses)).toContain(
    '"maxBytes":null',
  )
})

test.each([8, 6])('a report for term %i that precedes the declaration gets its interval', (term) => {
  const lossless = lossCommands.declare({ ...declaration, maxBytes: 0 })
  expect(textOf(report(1, 0, term), lossless)).toContain(INTERVAL.replace('term 9', `term ${term + 1}`))
})

/** The status line for `count` truncated queues. */
function truncationText(count: number): string {
  const queues = Array.from({ length: count }, (_, queueId) => ({
    topic: 'T',
    queueId,
    consumedQueueOffset: 9,
    end: 7,
  }))
  return truncatedQueuesText([statusOf({ truncatedQueues: JSON.stringify(queues) })])
}

test('lists at most eight queues that lost consumed messages', () => {
  expect(truncationText(0)).toBe('')
  expect(truncationText(2)).toBe('  lost after delivery, by queue offset: T/0 7–8, T/1 7–8\n')
  expect(truncationText(10)).toMatch(/T\/7 7–8 and 2 more\n$/)
})

/** The status line for topics with 1, 2, 3, … corrupt messages. */
function corruptionText(topics: string): string {
  const rows = topics.split(' ').map((topic, index) => ({ topic, messages: index + 1 }))
  return corruptMessagesText([statusOf({ corruptMessages: JSON.stringify(rows) })])
}

test('counts unrecoverable corrupt messages per topic', () => {
  expect(corruptMessagesText([statusOf({})])).toBe('')
  expect(corruptionText('A B')).toBe(
    '  corrupt messages skipped because no replica has a valid copy: 1 message in A, 2 messages in B\n',
  )
  expect(corruptionText('A B C D E F G H I J')).toMatch(/8 messages in H and more in 2 other topics\n$/)
})
