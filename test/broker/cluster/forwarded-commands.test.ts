import { unpack } from 'msgpackr'
import { expect, test } from 'vitest'
import { forwardCommands } from '../../../src/broker/cluster/forwarded-commands.ts'

const refused = (): Promise<never> => Promise.reject(new Error('it does not lead'))

test('a node that was upgraded first proposes by way of a leader that was not: no more is asked of it than the table needs', async () => {
  const sent: unknown[] = []
  const proposals = forwardCommands({
    local: { refusalOf: () => undefined, records() {}, command: refused, commandWithRecords: refused },
    leadership: { isReady: false },
    locator: { current: () => ({ id: 'n1', term: 1 }) },
    peers: {
      handle() {},
      ask(_peer, { payload = [] }) {
        sent.push(...payload.map((bytes): unknown => unpack(bytes)))
        return Promise.resolve({ meta: undefined, payload: Buffer.alloc(0) })
      },
    },
    ownId: 'n0',
    timeoutMs: 1,
  })
  await proposals.command({ table: 'topics', op: 'delete', args: ['T'] })
  expect(sent).toEqual([[1, 'topics', 'delete', ['T']]])
})
