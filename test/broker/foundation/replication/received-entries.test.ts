import { pack } from 'msgpackr'
import { expect, test } from 'vitest'
import { encodeMembership } from '../../../../src/broker/foundation/replication/raft-log.ts'
import { checkReceived } from '../../../../src/broker/foundation/replication/received-entries.ts'
import { FRAME_HEADER_BYTES, FrameKind, writePlainEntry } from '../../../../src/message/entry-frame.ts'

const membership = { voters: ['n0'], outgoing: [], learners: [] }
const announced = [{ index: 2, membership }]

function frame(kind: FrameKind, command: Uint8Array, trailingBytes = 0): Buffer {
  const bytes = Buffer.alloc(FRAME_HEADER_BYTES + command.length + trailingBytes)
  writePlainEntry(kind, command, bytes, 0, {
    index: 2,
    term: 1,
    offset: 0,
    timestampMs: 0,
    previousCrc: 0,
    endsSegment: false,
  })
  return bytes
}

test('accepts well-formed entries', () => {
  const frames = [
    frame(FrameKind.membership, encodeMembership(membership)),
    frame(FrameKind.data, pack(['topics', 'initialize', [[]]])),
  ]
  expect(() => checkReceived(frames, announced, new Set(['topics']))).not.toThrow()
})

test.each([
  ['a membership that is not announced', frame(FrameKind.membership, encodeMembership(membership)), []],
  [
    'a membership that differs from the announced one',
    frame(FrameKind.membership, encodeMembership({ ...membership, voters: ['x'] })),
    announced,
  ],
  ['an undecodable membership', frame(FrameKind.membership, pack(7)), announced],
  ['a missing announced membership', frame(FrameKind.empty, Buffer.alloc(0)), announced],
  ['an undecodable command', frame(FrameKind.data, Buffer.from([0xc1])), []],
  ['a command for an unknown table', frame(FrameKind.data, pack(['nothing', 'x', []])), []],
  ['a malformed record', frame(FrameKind.data, Buffer.alloc(0), 200), []],
  ['a lost-entry marker without its message list', frame(FrameKind.lost, pack('x'), 4), []],
])('rejects %s', (_, bytes, memberships) => {
  expect(() => checkReceived([bytes], memberships, new Set(['topics']))).toThrow(
    expect.objectContaining({ code: 'RAFT_BAD_ENTRIES' }),
  )
})
