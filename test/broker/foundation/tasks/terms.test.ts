import { expect, test } from 'vitest'
import { type BasicDeps, defineFeature } from '../../../../src/broker/foundation/api/feature.ts'
import { brokerError } from '../../../../src/broker/foundation/common/errors.ts'
import { trusted } from '../../../../src/broker/foundation/common/commands.ts'
import type { Command, Proposals } from '../../../../src/broker/foundation/common/ports.ts'
import { RunningFeatures } from '../../../../src/broker/foundation/node/running-features.ts'
import { taskFeature } from '../../../../src/broker/foundation/tasks/feature.ts'
import type { Tasks } from '../../../../src/broker/foundation/tasks/tasks.ts'
import { type InTerm, type Leading, type Terms, whileLeading } from '../../../../src/broker/foundation/tasks/terms.ts'
import { errorCode } from '../../../../src/lib/errors.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

type Deps = BasicDeps & { readonly terms: Terms; readonly tasks: Tasks }

const COMMAND: Command = { table: 'test', op: 'change', args: [] }
const NOT_LEADER = { code: 'BROKER_NOT_LEADER' }

class Service {
  readonly events: string[] = []
  readonly deps: InTerm<Deps>

  constructor(deps: InTerm<Deps>) {
    this.deps = deps
    deps.tasks.every({ name: 'ticks', periodMs: 100 }, () => void this.events.push('tick'))
    deps.term.onEnd(() => this.events.push('end'))
  }

  arrived(topic: string): void {
    this.events.push(topic)
  }
}

function setUp() {
  const clock = new ManualClock()
  const leadership = { isReady: false, term: 0 }
  const proposed: string[] = []
  const propose = (method: string) => () => Promise.resolve(trusted(proposed.push(method)))
  const proposals: Proposals = {
    admissionError: () => undefined,
    records: () => void proposed.push('records'),
    command: propose('command'),
    commandWithRecords: propose('commandWithRecords'),
  }
  const feature = defineFeature({
    directory: 'extensions/mirror',
    services: (deps: Deps) => ({ service: whileLeading(deps, Service) }),
  })
  const context = { clock, leadership, proposals, log: silentLog }
  const node = new RunningFeatures<never>([taskFeature, feature], context, [])
  const provided: { service: Leading<Service>; tasks: Tasks } = trusted(node.provided)
  const { service, tasks } = provided
  const become = (term: number, isReady: boolean): void => {
    Object.assign(leadership, { term, isReady })
    node.emit('roleChanged')
  }
  become(1, true)
  return { clock, leadership, proposed, node, service, tasks, become, first: service.require() }
}

async function outcomes({ deps: { proposals } }: Service): Promise<(string | undefined)[]> {
  const codes = [errorCode(proposals.admissionError(1))]
  proposals.records([], (error) => codes.push(errorCode(error)))
  for (const proposal of [proposals.command(COMMAND), proposals.commandWithRecords(COMMAND, [])]) {
    await proposal.catch((error: unknown) => codes.push(errorCode(error)))
  }
  return codes
}

test('each term of a ready leader has its own service, and no other node has one', () => {
  const { service, become, first } = setUp()
  become(1, true)
  expect(service.current).toBe(first)

  become(2, false)
  expect([service.current, first.events]).toEqual([undefined, ['end']])
  expect(() => service.require()).toThrow(expect.objectContaining(NOT_LEADER))

  become(3, true)
  expect(service.require()).not.toBe(first)
  expect(service.require().deps.term.number).toBe(3)
})

test('the service of an old term cannot propose, even if the node leads again', async () => {
  const { proposed, service, become, first } = setUp()
  become(3, true)

  expect([await outcomes(first), proposed]).toEqual([Array(4).fill(NOT_LEADER.code), []])
  await outcomes(service.require())
  expect(proposed).toEqual(['records', 'command', 'commandWithRecords'])
})

test('a term ends with the role, before the listeners hear of it', async () => {
  const { leadership, service, first } = setUp()
  leadership.isReady = false
  expect(service.current).toBeUndefined()
  await expect(first.deps.proposals.command(COMMAND)).rejects.toMatchObject(NOT_LEADER)
})

test('a wait that outlasts the term rejects', async () => {
  const { become, first } = setUp()
  const { term } = first.deps
  expect(await term.wait(Promise.resolve(7))).toBe(7)
  const read = Promise.withResolvers<number>()
  const waiting = term.wait(read.promise)
  become(3, true)
  read.resolve(7)
  await expect(waiting).rejects.toMatchObject(NOT_LEADER)
})

test('a term that ends between a wait and the next action stops the proposal', async () => {
  const { proposed, become, first } = setUp()
  const { term, proposals } = first.deps
  const read = Promise.resolve()
  const waiting = term.wait(read)
  void read.then(() => become(3, true))
  await waiting
  await expect(proposals.command(COMMAND)).rejects.toMatchObject(NOT_LEADER)
  expect(proposed).toEqual([])
})

test('events, tasks and alarms reach only the service of the current term', () => {
  const { clock, node, service, become, first } = setUp()
  const alarm = first.deps.term.alarm(() => first.events.push('alarm'))
  alarm.fireBy(clock.monotonicMs() + 50)
  node.arrived('a', 0, 1)
  clock.advance(100)
  alarm.fireBy(clock.monotonicMs() + 50)

  become(3, true)
  alarm.fireBy(clock.monotonicMs())
  first.deps.tasks.every({ name: 'late', periodMs: 10 }, () => void first.events.push('late'))
  node.arrived('b', 0, 1)
  clock.advance(100)
  expect([first.events, service.require().events]).toEqual([
    ['a', 'alarm', 'tick', 'end'],
    ['b', 'tick'],
  ])
})

test('the failures of a term are forgotten with it, but its bugs are counted', () => {
  const { tasks, become, first } = setUp()
  const task = first.deps.tasks.define({ name: 'work' })
  task.failed(new TypeError('first'))
  expect(tasks.failing()).toHaveLength(1)

  become(2, false)
  task.failed(brokerError('BROKER_NOT_LEADER', 'deposed'))
  task.failed(new TypeError('second'))
  expect([tasks.failing(), tasks.bugCount, tasks.names]).toEqual([[], 2, ['ticks', 'work']])
})

test('a lasting service gets new local state in each term, and none in between', () => {
  const { become, first } = setUp()
  const seen = first.deps.terms.local((term) => [term.number])
  seen.require().push(7)
  expect(seen.current).toEqual([1, 7])
  become(2, false)
  expect(seen.current).toBeUndefined()
  become(3, true)
  expect(seen.current).toEqual([3])
})

test('a node that closes ends its term, and begins no other', async () => {
  const { node, service, become, first } = setUp()
  await node.close()
  become(3, true)
  expect([service.current, first.events]).toEqual([undefined, ['end']])
})
