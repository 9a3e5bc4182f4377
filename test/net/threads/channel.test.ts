import { fc, test } from '@fast-check/vitest'
import { expect } from 'vitest'
import { Channel, channelEnds, notice } from '../../../src/net/threads/channel.ts'

const data = notice<[value: unknown]>('data')

/** Two ends on one thread. Wake-ups and turns happen only in `run`, so a lost wake-up leaves notices undelivered. */
function connected(ringBytes: number) {
  const due: (() => void)[] = []
  const clock = { endOfTurn: (run: () => void) => void due.push(run) }
  const [first, second] = channelEnds(ringBytes)
  const counts = { wakeUps: 0 }
  const sender: Channel = new Channel({
    end: first,
    clock,
    wakeOther() {
      counts.wakeUps++
      due.push(() => receiver.wake())
    },
  })
  const receiver: Channel = new Channel({ end: second, clock, wakeOther: () => due.push(() => sender.wake()) })
  const received: (readonly [unknown, Buffer])[] = []
  receiver.on(data, ([value], body) => received.push([value, body]))
  const run = (steps = Infinity): void => {
    for (let step = 0; step < steps && due.length > 0; step++) due.shift()?.()
  }
  return { sender, receiver, received, counts, run }
}

const bytes = fc.uint8Array({ maxLength: 300, size: 'max' }).map((array) => Buffer.from(array))
const record = fc.dictionary(fc.stringMatching(/^[a-z]{1,3}$/), fc.oneof(fc.string(), fc.integer(), fc.boolean()), {
  noNullPrototype: true,
})

test.prop([fc.array(fc.tuple(record, fc.array(bytes, { maxLength: 3 }), fc.nat(4)), { maxLength: 40 })])(
  'delivers every notice whole and in order, also if it is larger than the ring',
  (notices) => {
    const { sender, received, run } = connected(128)
    for (const [value, body, steps] of notices) {
      sender.send(data, [value], body)
      run(steps)
    }
    run()
    expect(received).toEqual(notices.map(([value, body]) => [value, Buffer.concat(body)]))
    expect(sender.backlogBytes).toBe(0)
  },
)

/** Few names and texts, so that shapes and strings repeat at the same places. */
const { value: nested } = fc.letrec<{ value: unknown }>((tie) => ({
  value: fc.oneof(
    { maxDepth: 3 },
    fc.constantFrom(
      undefined,
      null,
      true,
      false,
      '',
      'a',
      'é😀',
      'x'.repeat(300),
      2 ** 31,
      -1,
      0.5,
      Infinity,
      Number.NaN,
    ),
    fc.constantFrom(Buffer.from('bytes'), new Map([['key', 1]])),
    fc.array(tie('value'), { maxLength: 40 }),
    fc.dictionary(fc.constantFrom('a', 'b', '__proto__', '"}'), tie('value'), { noNullPrototype: true }),
  ),
}))

test.prop([fc.array(nested, { maxLength: 30 })])('delivers each value, whatever came before it', (values) => {
  const { sender, received, run } = connected(1_024)
  for (const value of values) {
    sender.send(data, [value])
    run()
  }
  expect(received.map(([value]) => value)).toEqual(values)
})

test('a notice that cannot be encoded does not affect the next', () => {
  const { sender, received, run } = connected(1_024)
  const unreadable = {
    topic: 'Orders',
    get queue(): never {
      throw new Error('unreadable')
    },
  }
  expect(() => sender.send(data, [unreadable])).toThrow('unreadable')
  sender.send(data, [{ topic: 'Orders', queue: 1 }])
  run()
  expect(received.map(([value]) => value)).toEqual([{ topic: 'Orders', queue: 1 }])
})

test('keeps objects apart when there are more shapes than it remembers', () => {
  const { sender, received, run } = connected(65_536)
  const values = Array.from({ length: 7_000 }, (_, at) => ({ [`a${at % 3_001}`]: { [`b${at % 7}`]: at }, at }))
  for (const value of values) sender.send(data, [value])
  run()
  expect(JSON.stringify(received.map(([value]) => value))).toBe(JSON.stringify(values))
})

test('wakes the receiver once for the notices of a turn', () => {
  const { sender, received, counts, run } = connected(65_536)
  for (let at = 0; at < 100; at++) sender.send(data, [at])
  run()
  expect([received.length, counts.wakeUps]).toEqual([100, 1])
})

test('ends a loan only when its body has been copied', () => {
  const { sender, received, run } = connected(128)
  const body = Buffer.alloc(1_000, 1)
  sender.send(data, [0], [body], { end: () => body.fill(2) })
  expect(sender.backlogBytes).toBeGreaterThan(800)
  run()
  expect(received).toEqual([[0, Buffer.alloc(1_000, 1)]])
  expect(body[0]).toBe(2)
})

test('reads a bounded number of notices before the event loop continues', () => {
  const { sender, receiver, received } = connected(1_048_576)
  for (let at = 0; at < 3_000; at++) sender.send(data, [at])
  sender.publish()
  receiver.wake()
  expect(received.length).toBe(1_024)
})
