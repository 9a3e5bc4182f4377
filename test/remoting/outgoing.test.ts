/** An `Outgoing` on a socket whose writes complete under test control. */
import { Duplex } from 'node:stream'
import { expect, test } from 'vitest'
import { Activity } from '../../src/remoting/activity.ts'
import { decodeCommand } from '../../src/remoting/command.ts'
import { Outgoing } from '../../src/remoting/outgoing.ts'
import { ManualClock } from '../support/manual-clock.ts'

function connect() {
  const given: Buffer[] = []
  const taken: (string | undefined)[] = []
  const waiting: (() => void)[] = []
  const system = { isFull: false }
  const stream = new Duplex({
    read: () => undefined,
    write(frame: Buffer, _encoding, done) {
      given.push(frame)
      const take = (): void => {
        taken.push(decodeCommand(frame, 4).fields.get('text'))
        done()
      }
      if (system.isFull) waiting.push(take)
      else take()
    },
  })
  const place = { remoteAddress: '127.0.0.1', remotePort: 1, localAddress: '127.0.0.1', localPort: 2 }
  const socket = Object.assign(stream, place, { setNoDelay: () => undefined })
  const clock = new ManualClock()
  const outgoing = new Outgoing({ socket, clock, activity: new Activity(clock), flushed: () => undefined })
  const say = (text: string): void => {
    outgoing.request({ code: 1, header: { text } }, 1, 0)
    outgoing.flush()
  }
  return { given, taken, waiting, system, say }
}

test('reuses the write buffer after a write completes', () => {
  const { given, taken, say } = connect()
  const texts = Array.from({ length: 100 }, (_, at) => `text ${at}`)
  for (const text of texts) say(text)
  expect(taken).toEqual(texts)
  expect(new Set(given.map(({ buffer }) => buffer)).size).toBe(1)
})

test('does not overwrite output that the socket still buffers', () => {
  const { taken, waiting, system, say } = connect()
  say('one')
  system.isFull = true
  for (const text of ['two', 'six', 'ten']) say(text)
  system.isFull = false
  for (const take of waiting) take()
  say('end')
  expect(taken).toEqual(['one', 'two', 'six', 'ten', 'end'])
})
