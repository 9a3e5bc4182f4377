import { expect, test } from 'vitest'
import { brokerError } from '../../../../src/broker/foundation/common/errors.ts'
import { type Job, Sequencer } from '../../../../src/broker/extensions/mqtt/sequencer.ts'
import { nextTurn, systemClock } from '../../../../src/lib/clock.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'

function start() {
  const entries: { readonly jobs: unknown[]; readonly outcome: PromiseWithResolvers<void> }[] = []
  const term = { isCurrent: true }
  const sequencer = new Sequencer(
    fakeDeps({
      term,
      writePath: {
        openEntry: () => ({
          size: () => 0,
          admit: () => true,
          add: () => true,
          store({ args }) {
            const outcome = Promise.withResolvers<void>()
            entries.push({ jobs: args.map((change) => Object(change)[1]), outcome })
            return outcome.promise
          },
        }),
      },
      owners: { reserve: () => ({ release() {} }) },
      placements: { refusal: () => undefined },
      clock: systemClock,
      fatal: (error) => expect.unreachable(error.message),
      options: { maxInFlightBytes: 1 << 20 },
    }),
  )
  async function proposed(): Promise<unknown[][]> {
    for (let turn = 0; turn < 3; turn++) await nextTurn(systemClock)
    return entries.map(({ jobs }) => jobs)
  }
  function submit(clientId: string, rest: Partial<Job> = {}): Promise<unknown[][]> {
    sequencer.submit({ clientId, bytes: 0, plan: ({ changes }) => changes.push(['end', clientId]), done() {}, ...rest })
    return proposed()
  }
  return { entries, submit, proposed, term }
}

test('proposes the job of another session while an entry is in flight', async () => {
  const { entries, submit, proposed } = start()
  await submit('a')
  expect(await submit('a')).toEqual([['a']])
  expect(await submit('b')).toEqual([['a'], ['b']])
  entries[0]?.outcome.resolve()
  expect(await proposed()).toEqual([['a'], ['b'], ['a']])
})

test('plans a job with an idempotency key only when the window has the keys before it', async () => {
  const { entries, submit, proposed } = start()
  await submit('a', { isKeyed: true })
  expect(await submit('b', { isKeyed: true })).toEqual([['a']])
  entries[0]?.outcome.resolve()
  expect(await proposed()).toEqual([['a'], ['b']])
})

test('plans nothing after an unknown outcome until an empty entry is applied', async () => {
  const { entries, submit, proposed } = start()
  await submit('a')
  await submit('b')
  entries[0]?.outcome.reject(brokerError('BROKER_OUTCOME_UNKNOWN', 'timed out'))
  expect(await submit('a')).toEqual([['a'], ['b']])
  entries[1]?.outcome.resolve()
  expect(await proposed()).toEqual([['a'], ['b'], []])
  entries[2]?.outcome.resolve()
  expect(await proposed()).toEqual([['a'], ['b'], [], ['a']])
})

test('a job that is still waiting when the term ends is refused, and never proposed', async () => {
  const { entries, submit, proposed, term } = start()
  const outcomes: unknown[] = []
  await submit('a')
  await submit('a', { done: (error) => outcomes.push(error) })
  term.isCurrent = false
  entries[0]?.outcome.resolve()
  expect(await proposed()).toEqual([['a']])
  expect(outcomes).toMatchObject([{ code: 'BROKER_NOT_LEADER' }])
})
