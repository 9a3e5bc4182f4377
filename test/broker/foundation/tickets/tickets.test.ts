import { expect, test } from 'vitest'
import { ForwardedSession, type RequestContext } from '../../../../src/broker/foundation/api/context.ts'
import type { Operation } from '../../../../src/broker/foundation/api/operation.ts'
import { authOperations } from '../../../../src/broker/foundation/auth/operations.ts'
import { TARGETS_MAX, Tickets } from '../../../../src/broker/foundation/tickets/tickets.ts'
import { adminOperations } from '../../../../src/broker/management/admin/operations.ts'
import { ticketIn } from '../../../../src/domain/tickets.ts'
import { errorMessage } from '../../../../src/lib/errors.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import { seededRandom } from '../../../../src/lib/prng.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

const { deleteTopic, resetOffsets } = adminOperations
const session = new ForwardedSession('10.0.0.1', 1)
const contextWith = (ticket?: string): RequestContext => ({ session, principal: { username: '', ticket } })
const resetOf = (group: string) => ({ group, topic: 'T', timestampMs: 0 })

function node() {
  const leadership = { term: 1 }
  const clock = new ManualClock()
  const tickets = new Tickets(
    fakeDeps({
      leadership,
      clusterState: { position: undefined },
      state: { log: { end: { offset: 700 } } },
      identity: { clusterName: 'C' },
      random: seededRandom(1),
      clock,
      log: silentLog,
    }),
  )
  /** The message of the refusal, or `admitted`. */
  function attempt<Request>(operation: Operation<Request>, request: Request, ticket?: string): string {
    try {
      tickets.admit(operation, contextWith(ticket), request)
      return 'admitted'
    } catch (error) {
      return errorMessage(error)
    }
  }
  const draw = (): string | undefined => ticketIn(attempt(deleteTopic, { topic: 'any' }, '3000'))
  return { tickets, leadership, clock, attempt, draw }
}

test('admits the changes of one target in the order of their tickets, and those of others in any order', () => {
  const { attempt, draw } = node()
  const [first, second, third] = Array.from({ length: 3 }, draw)
  expect(attempt(deleteTopic, { topic: 'T' }, second)).toBe('admitted')
  expect(attempt(deleteTopic, { topic: 'T' }, first)).toContain('a later request has changed Topic:T; repeat it')
  expect(attempt(deleteTopic, { topic: 'U' }, first)).toBe('admitted')
  expect(attempt(deleteTopic, { topic: 'T' }, third)).toBe('admitted')
})

test('a reset depends on its topic, but not on the resets of other groups', () => {
  const { attempt, draw } = node()
  const ticket = draw()
  attempt(resetOffsets, resetOf('other'))
  expect(attempt(resetOffsets, resetOf('G'), ticket)).toBe('admitted')
  attempt(deleteTopic, { topic: 'T' })
  expect(attempt(resetOffsets, resetOf('G'), ticket)).toContain('has changed Topic:T')
})

test('a user and its ACL are one target, and each user is another', () => {
  const { attempt, draw } = node()
  const ticket = draw()
  attempt(authOperations.deleteUser, { username: 'ann' })
  expect(attempt(authOperations.deleteAcl, { subject: 'user:ann' }, ticket)).toContain('has changed User:ann')
  expect(attempt(authOperations.deleteUser, { username: 'bob' }, ticket)).toBe('admitted')
})

test('refuses a ticket in another term', () => {
  const { attempt, draw, leadership } = node()
  const ticket = draw()
  leadership.term += 2
  expect(attempt(deleteTopic, { topic: 'T' }, ticket)).toContain('no ticket of this leader')
})

test('refuses a ticket once the timeout of its tool has passed', () => {
  const { attempt, draw, clock } = node()
  const first = draw()
  const second = draw()
  clock.advance(3_000)
  expect(attempt(deleteTopic, { topic: 'T' }, first)).toBe('admitted')
  clock.advance(1)
  expect(attempt(deleteTopic, { topic: 'T' }, second)).toContain('after its timeout of 3000 ms')
})

test('refuses a ticket after changes of more targets than it remembers', () => {
  const { attempt, draw } = node()
  const ticket = draw()
  for (let at = 0; at <= TARGETS_MAX; at++) attempt(deleteTopic, { topic: `T${at}` })
  expect(attempt(deleteTopic, { topic: 'T0' }, ticket)).toContain('has changed')
  expect(attempt(deleteTopic, { topic: 'T0' }, draw())).toBe('admitted')
})

test('stops a change that is overtaken while it waits, but not for its own steps', () => {
  const { tickets, attempt, draw } = node()
  const context = tickets.admit(deleteTopic, contextWith(draw()), { topic: 'T' })
  expect(context).toMatchObject({ ticket: { logEnd: 700 } })
  expect(context.principal).toEqual({ username: '' })
  tickets.admit(deleteTopic, context, { topic: 'T' })
  expect(() => context.ticket?.check()).not.toThrow()
  attempt(deleteTopic, { topic: 'T' })
  expect(() => context.ticket?.check()).toThrow('has changed Topic:T')
})

test('answers a malformed ticket, or one with a number that it has not issued, with a new one', () => {
  const { attempt, draw } = node()
  const [timeout, issuer, , ...rest] = String(draw()).split(':')
  for (const ticket of ['', 'a:b:c', [timeout, issuer, 1e9, ...rest].join(':'), [timeout, issuer, 'x'].join(':')]) {
    expect(ticketIn(attempt(deleteTopic, { topic: 'T' }, ticket))).toBeDefined()
  }
})
