/** Mutants of the tickets of administrative changes. */
import type { Mutant } from './mutant.ts'

const TICKETS = 'broker/foundation/tickets/tickets'
const SCRIPTED = 'test/sim/tickets.test.ts'
const UNIT = 'test/broker/foundation/tickets/tickets.test.ts'
const reference = 'past RaftMQ bug: a late request deleted a recreated topic'

export const ticketMutants: readonly Mutant[] = [
  {
    name: 'a ticket survives a later change of its target',
    seed: 1,
    file: TICKETS,
    find: 'changed !== undefined',
    replace: 'false',
    scope: 'late',
    reference,
  },
  {
    name: 'a ticket outlives the timeout of its tool',
    file: TICKETS,
    find: 'issuedMs <= timeoutMs',
    replace: 'issuedMs <= Infinity',
    scope: 'test',
    test: { file: UNIT, title: 'once the timeout of its tool has passed', failure: 'after its timeout' },
    reference,
  },
  {
    name: 'a purge removes the messages after its ticket',
    seed: 2,
    file: 'broker/extensions/topic-limits/handlers',
    find: 'ticket.logEnd',
    replace: 'Infinity',
    scope: 'late',
    reference: 'past RaftMQ bug: a late purge deleted new messages',
  },
  {
    name: 'a reset skips the messages after its ticket',
    seed: 6,
    file: 'broker/management/admin/offsets',
    find: 'ticket.logEnd',
    replace: 'Infinity',
    scope: 'late',
    reference: 'RaftMQ code review',
  },
  {
    name: 'a tool that still waits gives up after one ticket',
    file: 'client/admin/base/ticketed',
    find: 'attempt === ATTEMPTS_MAX',
    replace: 'attempt === 2',
    scope: 'test',
    test: { file: SCRIPTED, title: 'completes its change after an election', failure: 'BROKER_EXPIRED' },
    reference: 'failover.md: an election only costs a round trip',
  },
  {
    name: 'the HTTP API makes a change for a caller that has left',
    file: 'http-api/http/app',
    find: 'incoming.socket.readable',
    replace: 'true',
    scope: 'test',
    test: { file: 'test/cluster/http-api/api.test.ts', title: 'drops a change whose caller', failure: 'expected' },
    reference: 'past RaftMQ bug: a late purge deleted new messages',
  },
  {
    name: 'a change by a stock tool leaves earlier tickets valid',
    file: TICKETS,
    find: 'ticket?.number ?? ++this.#issued',
    replace: 'ticket?.number ?? 0',
    scope: 'test',
    test: { file: SCRIPTED, title: 'that a stock tool has deleted', failure: 'expected' },
    reference,
  },
  {
    name: 'a change loses its ticket on the way to the metadata group',
    file: 'gateway/routing/group-calls',
    find: 'isPassedOn: true, ticket,',
    replace: 'isPassedOn: true,',
    scope: 'test',
    test: { file: SCRIPTED, title: 'that another group passes on', failure: 'expected' },
    reference,
  },
  {
    name: 'the deletion of a group ignores its later resets',
    file: TICKETS,
    find: 'keyOf(target), partsKeyOf(target)]',
    replace: 'keyOf(target)]',
    scope: 'test',
    test: { file: UNIT, title: 'a reset and the deletion of its group', failure: 'expected' },
    reference: 'targets.ts: a target conflicts with its parts',
  },
  {
    name: 'a ticket of an earlier term is valid',
    file: TICKETS,
    find: 'issuer !== this.#issuerId() ||',
    replace: 'issuer === undefined ||',
    scope: 'test',
    test: { file: UNIT, title: 'in another term', failure: 'expected' },
    reference: 'tickets.ts: a leader knows only the changes of its own term',
  },
  {
    name: 'a target that is forgotten accepts any ticket',
    file: TICKETS,
    find: '?? this.#forgotten) > number',
    replace: '?? 0) > number',
    scope: 'test',
    test: { file: UNIT, title: 'more targets than it remembers', failure: 'expected' },
    reference: 'CONTRIBUTING.md: fail closed',
  },
]
