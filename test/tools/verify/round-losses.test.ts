import { describe, expect, test } from 'vitest'
import type { LossStatus } from '../../../src/net/status/loss-status.ts'
import { beyondBound, lossBound, roundLosses, type RoundBoundary } from '../../../src/tools/verify/round-losses.ts'
import { BODY_BYTES } from '../../../src/tools/load/recorded-load.ts'

const acknowledged = (sequence: number, atMs: number, queueOffset = sequence) =>
  ({
    type: 'acknowledged',
    atMs,
    producer: 1,
    sequence,
    queue: 'T@b@0',
    queueOffset,
    mayBeDuplicate: false,
  }) as const

const sent = (sequence: number, atMs: number) => ({ type: 'sent', atMs, producer: 1, sequence }) as const

const messageIds = (...sequences: readonly number[]) => sequences.map((sequence) => ({ producer: 1, sequence }))

/** A loss report from a former leader that returned and counted its truncated messages. */
const found = (term: number, messages: number): LossStatus => ({
  term,
  maxBytes: 1_000_000,
  isUnclean: false,
  acknowledgedFromMs: null,
  acknowledgedUntilMs: null,
  found: { messages, bytes: messages * BODY_BYTES, unrecoverableBytes: 0, reports: [] },
})

const rounds: readonly RoundBoundary[] = [
  { startMs: 0, lastTerm: 2 },
  { startMs: 10_000, lastTerm: 3 },
]
const bound = lossBound({ flush: 'sync', replication: 'async' }, false)

describe('with async replication', () => {
  test('a declared loss within the time bound is allowed, whatever its message count', async () => {
    const events = Array.from({ length: 5_000 }, (_, at) => acknowledged(at, 3_000 + at / 10))
    const lost = messageIds(...events.map(({ sequence }) => sequence))
    const losses = await roundLosses({ events, lost, rounds, declared: [found(2, 5_000)] })
    expect(losses).toEqual([
      { lost: 5_000, lostMs: 500, lostBytes: 5_000 * BODY_BYTES, declared: 5_000 },
      { lost: 0, lostMs: 0, lostBytes: 0, declared: 0 },
    ])
    expect(beyondBound(bound, losses)).toEqual([])
  })

  test('one round above the bound fails, even if the others lose nothing', async () => {
    const many = Array.from({ length: 20 }, (_, at) => ({ startMs: at * 10_000, lastTerm: at + 1 }))
    const events = [acknowledged(1, 3_000), acknowledged(2, 4_001)]
    const losses = await roundLosses({ events, lost: messageIds(1, 2), rounds: many, declared: [found(1, 2)] })
    expect(beyondBound(bound, losses)).toEqual(['round 1 lost 1001 ms of acknowledgements, more than 1000'])
  })

  test('the loss window ends at the last send, not at its late response', async () => {
    const late = [acknowledged(1, 3_000), sent(2, 3_990), acknowledged(2, 4_200)]
    const deps = { lost: messageIds(1, 2), rounds, declared: [found(2, 2)] }
    expect((await roundLosses({ ...deps, events: late }))[0]?.lostMs).toBe(990)
    const beyond = [acknowledged(1, 3_000), sent(2, 4_010), acknowledged(2, 4_200)]
    expect(beyondBound(bound, await roundLosses({ ...deps, events: beyond }))).toHaveLength(1)
  })

  test('losses on both sides of a gap are two tails', async () => {
    const events = [acknowledged(1, 3_000), acknowledged(2, 9_000, 3e12), acknowledged(3, 9_100, 3e12 + 1)]
    const [loss] = await roundLosses({ events, lost: messageIds(1, 2, 3), rounds, declared: [found(2, 3)] })
    expect(loss).toMatchObject({ lost: 3, lostMs: 100 })
  })

  test('a loss above the byte bound fails', async () => {
    const events = [acknowledged(1, 3_000), acknowledged(2, 3_001)]
    const losses = await roundLosses({ events, lost: messageIds(1, 2), rounds, declared: [found(2, 2)] })
    expect(beyondBound({ ms: 1_000, bytes: 2 * BODY_BYTES }, losses)).toEqual([])
    expect(beyondBound({ ms: 1_000, bytes: 200 }, losses)).toEqual(['round 1 lost 256 bytes at once, more than 200'])
  })

  test('a loss must be declared in its own round', async () => {
    const events = [acknowledged(1, 3_000), acknowledged(3, 5_000), acknowledged(4, 13_000)]
    const losses = await roundLosses({ events, lost: messageIds(1, 4), rounds, declared: [found(2, 500)] })
    expect(beyondBound(bound, losses)).toEqual(['round 2 lost 1, and the group declared 0'])
  })

  test('the bound applies separately to each leader that dies in a round', async () => {
    const events = [
      acknowledged(1, 3_000, 7),
      acknowledged(2, 3_900, 8),
      acknowledged(3, 5_000, 7),
      acknowledged(4, 5_800, 8),
    ]
    const deps = { events, rounds, declared: [found(2, 4)] }
    expect((await roundLosses({ ...deps, lost: messageIds(1, 2, 3, 4) }))[0]).toMatchObject({ lost: 4, lostMs: 900 })
    // A single leader: no position is reused.
    const ofOne = events.map((event) => ({ ...event, queueOffset: event.sequence }))
    expect((await roundLosses({ ...deps, events: ofOne, lost: messageIds(1, 2, 3, 4) }))[0]?.lostMs).toBe(2_800)
  })

  test('a deposed leader that keeps acknowledging loses a single long tail', async () => {
    const lost = Array.from({ length: 50 }, (_, at) => acknowledged(at, 3_000 + at * 100))
    const kept = Array.from({ length: 50 }, (_, at) => acknowledged(100 + at, 4_050 + at * 100, at))
    const events = [...lost, ...kept].sort((a, b) => a.atMs - b.atMs)
    const deps = { events, lost: messageIds(...lost.map(({ sequence }) => sequence)), rounds, declared: [found(2, 50)] }
    expect(beyondBound(bound, await roundLosses(deps))).toEqual([
      'round 1 lost 4900 ms of acknowledgements, more than 1000',
    ])
  })

  test('a tail counts in the round in which it ends', async () => {
    const events = [acknowledged(1, 9_900), acknowledged(2, 10_100)]
    const losses = await roundLosses({ events, lost: messageIds(1, 2), rounds, declared: [found(3, 2)] })
    expect(losses.map(({ lost, declared }) => [lost, declared])).toEqual([
      [0, 0],
      [2, 2],
    ])
  })
})

test('a loss after a power failure is declared by its bound', async () => {
  const isUnclean = { ...found(2, 1), isUnclean: true, maxBytes: 10 * BODY_BYTES }
  const [first] = await roundLosses({ events: [], lost: [], rounds, declared: [isUnclean] })
  expect(first?.declared).toBe(10)
})

test('async replication always allows loss, and async flush only after a power failure', () => {
  const settings = ['sync', 'async'] as const
  const modes = settings.flatMap((replication) => settings.map((flush) => ({ flush, replication })))
  const msOf = (isPowerLoss: boolean) => modes.map((mode) => lossBound(mode, isPowerLoss).ms)
  expect(msOf(false)).toEqual([0, 0, 1_000, 1_000])
  expect(msOf(true)).toEqual([0, 500, 1_000, 1_500])
})
