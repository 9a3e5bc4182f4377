import { expect, test } from 'vitest'
import { frameCrc, frameEndsSegment, frameError, frameIndex, positionError } from '../../src/message/entry-frame.ts'
import { isLost, lostFrame, lostMessages } from '../../src/message/lost-entry.ts'

const position = {
  index: 7,
  term: 3,
  offset: 5_000_000_000,
  timestampMs: 9,
  previousCrc: 0xdeadbeef,
  endsSegment: true,
}
const message = { topic: 'orders', queueId: 3, queueOffset: 2 ** 40, offset: 5_000_000_056, size: 144, tagsCode: -7 }

test.each([0, 1, 0x7fffffff, 0x80000000, 0xffffffff])('a lost-entry marker can be given the checksum %i', (crc) => {
  for (const messages of [[], [message]]) {
    const length = messages.length === 0 ? 56 : 200
    const frame = lostFrame({ position, length, messages, crc })
    expect(frameError(frame, 0, length)).toBeUndefined()
    expect(frameCrc(frame, 0)).toBe(crc)
    expect(lostMessages(frame)).toEqual(messages)
  }
})

test('a marker keeps the position of the lost entry and is recognizable', () => {
  const frame = lostFrame({ position, length: 200, messages: [message], crc: undefined })
  expect(positionError(frame, 0, { ...position, minTerm: 3 })).toBeUndefined()
  expect([frameIndex(frame, 0), frameEndsSegment(frame, 0), isLost(frame)]).toEqual([7, true, true])
})
