import { expect, test } from 'vitest'
import {
  cutQueuesOf,
  cutQueuesText,
  lossesOf,
  lossText,
  rottenOf,
  rottenText,
} from '../../../src/cli/commands/loss-text.ts'
import { lossCommands, Losses } from '../../../src/broker/metadata/losses.ts'
import type { Command } from '../../../src/broker/common/ports.ts'

function textOf(...commands: readonly Command[]): string {
  const table = new Losses()
  for (const { op, args } of commands) table.apply(op, args)
  return lossText({ losses: lossesOf(JSON.stringify(table.all)) })
}

const opened = lossCommands.open({ term: 9, maxBytes: 67_000_000, inDoubt: false })

test('an election of which nothing is known yet is shown with its bound, and one that lost nothing is not', () => {
  expect(textOf(opened)).toBe(
    '  the election of term 9 may have lost 0 to 67 MB of acknowledged messages (until the old leader is back)\n',
  )
  expect(textOf(opened, lossCommands.seen(8, { node: 'n0', messages: 0, bytes: 0 }))).toBe('')
})

test('what had rotted, and nobody has, is shown with its bound', () => {
  const rotten = lossCommands.seen(8, { node: 'n0', messages: 0, bytes: 0, rottenBytes: 4096 })
  expect(textOf(opened, rotten)).toBe('  the election of term 9 lost up to 4.1 kB to rot or a loss of power\n')
  expect(textOf(opened, lossCommands.seen(8, { node: 'n0', messages: 1, bytes: 7, rottenBytes: 4096 }))).toBe(
    '  the election of term 9 lost 1 message (7 B): set aside on n0 (raftmq lost)\n' +
      '  the election of term 9 lost up to 4.1 kB to rot or a loss of power\n',
  )
})

test('what logs in doubt lost stays said beside what a former leader set aside', () => {
  const inDoubt = lossCommands.open({ term: 9, maxBytes: 67_000_000, inDoubt: true })
  expect(textOf(inDoubt, lossCommands.seen(8, { node: 'n0', messages: 1, bytes: 7 }))).toBe(
    '  the election of term 9 may have lost 0 to 67 MB of acknowledged messages (logs in doubt elected it)\n' +
      '  the election of term 9 lost 1 message (7 B): set aside on n0 (raftmq lost)\n',
  )
})

test('what a node may lack that went on without all others is shown without a bound, in JSON too', () => {
  const survived = lossCommands.open({ term: 9, maxBytes: Infinity, inDoubt: true })
  expect(textOf(survived)).toBe(
    '  the election of term 9 may have lost any number of acknowledged messages (one node went on without all others)\n',
  )
  expect(JSON.stringify(lossesOf('[{"term":9,"maxBytes":null,"inDoubt":true}]'))).toContain('"maxBytes":null')
})

test('what an election lost is shown with the node that has it, and by terms where there were several', () => {
  const five = lossCommands.seen(5, { node: 'n0', messages: 1, bytes: 7 })
  const seven = lossCommands.seen(7, { node: 'n0', messages: 2, bytes: 23 })
  expect(textOf(opened, five)).toBe('  the election of term 9 lost 1 message (7 B): set aside on n0 (raftmq lost)\n')
  expect(textOf(opened, five, seven, five)).toBe(
    '  the election of term 9 lost 3 messages (30 B): 1 message (7 B) of term 5 set aside on n0, ' +
      '2 messages (23 B) of term 7 set aside on n0 (raftmq lost)\n',
  )
})

/** What `status` says of so many queues. */
function cutText(count: number): string {
  const queues = Array.from({ length: count }, (_, queueId) => ({ topic: 'T', queueId, readTo: 9, end: 7 }))
  return cutQueuesText([{ truncatedQueues: cutQueuesOf(JSON.stringify(queues)) }])
}

test('queues in which consumers had seen what is lost are named, and of many the first', () => {
  expect(cutText(0)).toBe('')
  expect(cutText(2)).toBe(
    '  lost after consumers had seen them, and others get their places: queueOffsets T/0 7–8, T/1 7–8\n',
  )
  expect(cutText(10)).toMatch(/T\/7 7–8 and 2 queues more\n$/)
})

/** What `status` says of topics that lost one message, two, and so on. */
function rottenTextOf(topics: string): string {
  const rows = topics.split(' ').map((topic, at) => ({ topic, messages: at + 1 }))
  return rottenText([{ corruptMessages: rottenOf(JSON.stringify(rows)) }])
}

test('messages that have rotted where no other node has them are counted by their topics', () => {
  expect(rottenText([{ corruptMessages: rottenOf(null) }])).toBe('')
  expect(rottenTextOf('A B')).toBe(
    '  lost, as they have rotted and no other node has them: 1 message of A, 2 messages of B\n',
  )
  expect(rottenTextOf('A B C D E F G H I J')).toMatch(/8 messages of H and those of 2 topics more\n$/)
})
