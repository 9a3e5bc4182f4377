import { describe, expect, test } from 'vitest'
import { setup } from './proposing.ts'

/** A log that took `decidedInMs` for its first entry, and holds a second one of `messages`, 500 bytes each. */
function holding(messages: number, decidedInMs = 1, queueWaitMs = 200) {
  const made = setup({ maxInFlightBytes: 2 ** 30, maxEntryBytes: 2 ** 20, queueWaitMs })
  const { clock, log, proposals } = made
  const turn = (count: number): number => {
    for (let n = 0; n < count; n++) made.send('a', 1, 500)
    clock.turn()
    return log.entries.length
  }
  const decide = (index: number): void => proposals.applied({ index, term: 3 }, undefined)
  turn(1)
  clock.advance(decidedInMs)
  decide(1)
  turn(messages)
  return Object.assign(made, { turn, decide })
}

describe('sends that are few beside what a quick log holds', () => {
  test('wait until they are as many, and leave as one entry', () => {
    const { turn, log } = holding(10)
    expect([turn(3), turn(3), turn(3), turn(1)]).toEqual([2, 2, 2, 3])
    expect(log.entries[2]?.entry.queueOffsets).toHaveLength(10)
  })

  test('leave once that is decided', () => {
    const { turn, decide } = holding(10)
    expect(turn(3)).toBe(2)
    decide(2)
    expect(turn(0)).toBe(3)
  })

  test('leave, though nothing else happens, when the log has stopped being quick', () => {
    const { turn, clock } = holding(10)
    expect(turn(3)).toBe(2)
    clock.advance(20)
    expect(turn(0)).toBe(3)
  })

  test('leave once they make an entry that is not small', () => {
    const { turn } = holding(1_000)
    expect([turn(100), turn(150)]).toEqual([2, 3])
  })

  test('hear at once that leadership has moved', () => {
    const { turn, leadership, proposals, heard } = holding(10)
    turn(1)
    leadership.isReady = false
    proposals.roleChanged()
    turn(0)
    expect(heard.at(-1)).toBe('BROKER_NOT_LEADER')
  })
})

describe('sends leave in the turn in which they come', () => {
  test('while the log holds only a handful', () => {
    expect(holding(3).turn(1)).toBe(3)
  })

  test('in async replication, which waits for no follower', () => {
    const group = holding(10)
    group.mode = 'async'
    expect(group.turn(1)).toBe(3)
  })

  test('where they may wait so briefly that they would be refused for it', () => {
    expect(holding(10, 1, 20).turn(1)).toBe(3)
  })

  test('where deciding takes long, as between far places', () => {
    expect(holding(10, 30).turn(1)).toBe(3)
  })
})
