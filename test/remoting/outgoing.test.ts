/** An `Outgoing` on a socket whose writes complete under test control. */
import { Duplex } from 'node:stream'
import { expect, test } from 'vitest'
import { Activity } from '../../src/remoting/activity.ts'
import { decodeCommand } from '../../src/remoting/command.ts'
import { Outgoing } from '../../src/remoting/outgoing.ts'
import { ManualClock } from '../support/manual-clock.ts'

function connect() {
  const writes: Buffer[] = []
  const delivered: (string | undefined)[] = []
  const waiting: (() => void)[] = []
  const system = { isFull: false }
  const stream = new Duplex({
    read: () => undefined,
    write(frame: Buffer, _encoding, done) {
      writes.push(frame)
      const complete = (): void => {
        delivered.push(decodeCommand(frame, 4).fields.get('text'))
        done()
      }
      if (system.isFull) waiting.push(complete)
      else complete()
    },
  })
  const addresses = { remoteAddress: '127.0.0.1', remotePort: 1, localAddress: '127.0.0.1', localPort: 2 }
  const socket = Object.assign(stream, addresses, { setNoDelay: () => undefined })
  const clock = new ManualClock()
  const outgoing = new Outgoing({ socket, clock, activity: new Activity(clock), flushed: () => undefined })
  const send = (text: string): void => {
    outgoing.request({ code: 1, header: { text } }, 1, 0)
    outgoing.flush()
  }
  return { writes, delivered, waiting, system, send }
}

test('reuses the write buffer after a write completes', () => {
  const { writes, delivered, send } = connect()
  const texts = Array.from({ length: 100 }, (_, at) => `text ${at}`)
  for (const text of texts) send(text)
  expect(delivered).toEqual(texts)
  expect(new Set(writes.map(({ buffer }) => buffer)).size).toBe(1)
})

test('does not overwrite output that the socket still buffers', () => {
  const { delivered, waiting, system, send } = connect()
  send('one')
  system.isFull = true
  for (const text of ['two', 'six', 'ten']) send(text)
  system.isFull = false
  for (const complete of waiting) complete()
  send('end')
  expect(delivered).toEqual(['one', 'two', 'six', 'ten', 'end'])
})
