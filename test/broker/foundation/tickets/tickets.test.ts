import { expect, test } from 'vitest'
import { compactionOperations } from '../../../../src/broker/extensions/compaction/operations.ts'
import { staticTopicOperations } from '../../../../src/broker/extensions/static-topics/operations.ts'
import { topicLimitOperations } from '../../../../src/broker/extensions/topic-limits/operations.ts'
import { ForwardedSession, type RequestContext } from '../../../../src/broker/foundation/api/context.ts'
import type { Operation } from '../../../../src/broker/foundation/api/operation.ts'
import { authOperations } from '../../../../src/broker/foundation/auth/operations.ts'
import { TARGETS_MAX, Tickets } from '../../../../src/broker/foundation/tickets/tickets.ts'
import { adminOperations } from '../../../../src/broker/management/admin/operations.ts'
import { consumeOperations } from '../../../../src/broker/messaging/consume/operations.ts'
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

const { cloneOffsets, deleteGroup, deleteRows, setGroupReadable } = adminOperations
const { deleteAcl, deleteUser, updateAcl } = authOperations

type Change = (attempt: ReturnType<typeof node>['attempt'], ticket?: string) => string
const change =
  <Request>(operation: Operation<Request>, request: NoInfer<Request>): Change =>
  (attempt, ticket) =>
    attempt(operation, request, ticket)
const reset = (topic: string, queueId = -1) => change(resetOffsets, { group: 'G', topic, queueId, timestampMs: 0 })
const commit = (queueId: number) =>
  change(consumeOperations.commitOffset, { group: 'G', topic: 'T', queueId, queueOffset: 0 })
const clone = (group: string, topic = '') => change(cloneOffsets, { fromGroup: 'source', group, topic })
const forbid = (topic: string) => change(setGroupReadable, { group: 'G', topic, readable: false })
const purge = (queueId?: number) => change(topicLimitOperations.purgeTopic, { topic: 'T', queueId })
const compact = (topic: string) => change(compactionOperations.compactTopic, { topic })
const move = (queueId: number) =>
  change(staticTopicOperations.moveQueues, { moves: [{ topic: 'T', queueId, brokerName: 'b' }] })
const deleteRow = (key: string) => change(deleteRows, { budget: 'b', keys: [key] })
function grant(resource: string): Change {
  const entries = [{ resource, actions: ['Pub'], sourceIps: [], decision: 'Allow' }]
  return change(updateAcl, { subject: 'User:ann', policies: [{ policyType: 'Custom', entries }] })
}

/** Whether each of two changes is refused after the other has overtaken it. */
function refusals(one: Change, other: Change): boolean[] {
  const isRefused = (late: Change, later: Change): boolean => {
    const { attempt, draw } = node()
    const ticket = draw()
    later(attempt, draw())
    return late(attempt, ticket) !== 'admitted'
  }
  return [isRefused(one, other), isRefused(other, one)]
}

test.each([
  ['resets in two topics', reset('T'), reset('U')],
  ['resets in a topic and in the retry topic', reset('T'), reset('%RETRY%G')],
  ['resets of two queues', reset('T', 0), reset('T', 1)],
  ['commits to two queues', commit(0), commit(1)],
  ['clones of one group', clone('G'), clone('H')],
  ['clones in two topics', clone('G', 'T'), clone('G', 'U')],
  ['permissions of a group for two topics', forbid('T'), forbid('U')],
  ['purges of two queues', purge(0), purge(1)],
  ['compactions of two topics', compact('T'), compact('U')],
  ['moves of two queues', move(0), move(1)],
  ['deletions of two rows', deleteRow('a'), deleteRow('b')],
  ['two rules of a user', grant('Topic:T'), grant('Topic:U')],
])('%s do not conflict', (_, one, other) => {
  expect(refusals(one, other)).toEqual([false, false])
})

test.each([
  ['two resets in one topic', reset('T'), reset('T')],
  ['the resets of a topic and of its queue', reset('T'), reset('T', 1)],
  ['a reset and a commit', reset('T'), commit(1)],
  ['a reset and the deletion of its group', reset('T', 1), change(deleteGroup, { group: 'G', withOffsets: true })],
  ['a reset and a clone into its group', reset('T'), clone('G')],
  ['the purges of a topic and of its queue', purge(), purge(1)],
  ['a purge and the deletion of its topic', purge(1), change(deleteTopic, { topic: 'T' })],
  ['two moves of a queue', move(0), move(0)],
  ['two spellings of a rule', grant('topic:T'), change(deleteAcl, { subject: 'user:ann', resource: 'Topic:T' })],
  ['a rule and the deletion of all rules', grant('Topic:T'), change(deleteAcl, { subject: 'User:ann' })],
  ['a rule and the deletion of its user', grant('Topic:T'), change(deleteUser, { username: 'ann' })],
])('%s conflict', (_, one, other) => {
  expect(refusals(one, other)).toEqual([true, true])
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
