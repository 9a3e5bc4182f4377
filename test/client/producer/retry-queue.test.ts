import { describe, expect, test } from 'vitest'
import { RetryQueue } from '../../../src/client/producer/retry-queue.ts'
import { BackOff } from '../../../src/client/producer/send-retry.ts'
import { Send } from '../../../src/client/producer/send.ts'
import { ManualClock } from '../../support/manual-clock.ts'

const request = {
  topic: 'T',
  messageId: '',
  messages: 1,
  body: Buffer.alloc(0),
  properties: '',
  sysFlag: 0,
  flag: 0,
  isBatch: false,
  isCombinable: false,
  choice: undefined,
  bornMs: 0,
}

/** A send with the given sequence number and backoff deadline. */
function send(order: number, untilMs = 0, topic = 'T'): Send {
  const created = new Send({ ...request, topic }, { startMs: 0, deadlineMs: 10_000 + order, order }, () => undefined)
  created.backOff = new BackOff()
  created.backOff.untilMs = untilMs
  return created
}

interface Setup {
  readonly clock: ManualClock
  readonly retries: RetryQueue
  readonly resumed: (readonly [order: number, atMs: number])[]
  /** Each refreshed topic, with the number of sends resumed before the refresh. */
  readonly requested: (readonly [topic: string, gone: number])[]
}

function setup(): Setup {
  const clock = new ManualClock()
  const resumed: (readonly [number, number])[] = []
  const requested: (readonly [string, number])[] = []
  const retries = new RetryQueue({
    clock,
    closing: new AbortController().signal,
    refresh: (topic) => {
      requested.push([topic, resumed.length])
      return Promise.resolve(undefined)
    },
    resume: ({ order }) => resumed.push([order, clock.monotonicMs()]),
    failed: () => undefined,
  })
  return { clock, retries, resumed, requested }
}

/** Flushes pending microtasks. */
const settled = async (): Promise<void> => {
  for (let n = 0; n < 5; n++) await Promise.resolve()
}

async function pass(clock: ManualClock, byMs: number): Promise<void> {
  clock.advance(byMs)
  await settled()
}

describe('RetryQueue', () => {
  test('resumes a topic’s sends in their original order after a route refresh', async () => {
    const { retries, resumed, requested } = setup()
    retries.add(send(2), true)
    retries.add(send(1), true)
    await settled()
    expect(requested).toEqual([['T', 0]])
    expect(resumed.map(([order]) => order)).toEqual([1, 2])
  })

  test('resumes each send when its backoff expires', async () => {
    const { clock, retries, resumed } = setup()
    retries.add(send(1, 900), false)
    retries.add(send(2, 1_500), false)
    await pass(clock, 899)
    expect(resumed).toEqual([])
    await pass(clock, 1)
    await pass(clock, 600)
    expect(resumed).toEqual([
      [1, 900],
      [2, 1_500],
    ])
  })

  test('a later send with a shorter backoff resumes first', async () => {
    const { clock, retries, resumed } = setup()
    retries.add(send(1, 2_000), false)
    await pass(clock, 100)
    retries.add(send(2, 200), false)
    await pass(clock, 100)
    expect(resumed).toEqual([[2, 200]])
  })

  test('refreshes the route immediately, even while other sends are backing off', async () => {
    const { clock, retries, resumed, requested } = setup()
    retries.add(send(1, 2_000), false)
    retries.add(send(2), true)
    await pass(clock, 0)
    await settled()
    expect(requested).toEqual([['T', 0]])
    expect(resumed).toEqual([[2, 0]])
  })

  test('resumes sends of several topics with one timer', async () => {
    const { clock, retries, resumed } = setup()
    for (const [order, topic] of ['T', 'U', 'V'].entries()) {
      await pass(clock, 1.5)
      retries.add(send(order, 230, topic), false)
    }
    expect(clock.armed).toBe(1)
    for (let n = 0; n < 300; n++) await pass(clock, 1)
    expect(resumed).toEqual([0, 1, 2].map((order) => [order, 250.5]))
    expect(clock.armed).toBe(0)
  })

  test('tracks backoffs per topic', async () => {
    const { clock, retries, resumed } = setup()
    retries.add(send(1, 900, 'T'), false)
    retries.add(send(2, 300, 'U'), false)
    for (let n = 0; n < 20; n++) await pass(clock, 50)
    expect(resumed).toEqual([
      [2, 300],
      [1, 900],
    ])
  })

  test('reports the earliest deadline of the parked sends', () => {
    const { retries } = setup()
    expect(retries.firstDeadlineMs).toBe(Number.POSITIVE_INFINITY)
    for (const order of [3, 1, 2]) retries.add(send(order, 5_000), false)
    expect(retries.firstDeadlineMs).toBe(10_001)
    expect(retries.take(({ order }) => order === 1)).toHaveLength(1)
    expect(retries.firstDeadlineMs).toBe(10_002)
  })
})
