import { describe, expect, test } from 'vitest'
import { LeaderLocator, type KnownLeader } from '../../../src/broker/group/leader-locator.ts'
import { ManualClock } from '../../support/manual-clock.ts'

function locator() {
  const clock = new ManualClock()
  const found: (string | undefined)[] = []
  const subject = new LeaderLocator({ ownId: 'n0', clock, maxWaiting: 2 })
  const locate = (exclude?: KnownLeader): void => subject.locate(2000, exclude, (known) => found.push(known?.id))
  return { subject, clock, found, locate }
}

const viewOf = (leader: string | null, term: number) => ({ role: 'follower', term, leader }) as const

describe('LeaderLocator', () => {
  test('picks the leader with the highest term', () => {
    const { subject } = locator()
    subject.learn('n1', viewOf('n1', 3))
    subject.learn('n2', viewOf('n2', 4))
    subject.learn('n0', viewOf('n1', 3))
    expect(subject.current()).toEqual({ id: 'n2', term: 4 })
  })

  test('wakes a waiting caller when a leader is known or the timeout expires', () => {
    const { subject, clock, found, locate } = locator()
    locate()
    expect(found).toEqual([])
    subject.learn('n1', viewOf('n1', 1))
    expect(found).toEqual(['n1'])
    subject.forget('n1')
    locate()
    clock.advance(2100)
    expect(found).toEqual(['n1', undefined])
  })

  test('does not return an excluded leader until its term changes', () => {
    const { subject, found, locate } = locator()
    subject.learn('n1', viewOf('n1', 1))
    locate({ id: 'n1', term: 1 })
    subject.learn('n2', viewOf('n1', 1))
    expect(found).toEqual([])
    subject.learn('n1', viewOf('n1', 2))
    expect(found).toEqual(['n1'])
  })

  test('ignores a peer’s claim that this node leads, so that an unready leader does not forward to itself', () => {
    const { subject, found, locate } = locator()
    subject.learn('n1', viewOf('n0', 3))
    locate()
    expect([subject.current(), found]).toEqual([undefined, []])
    subject.learn('n0', viewOf('n0', 3))
    expect(found).toEqual(['n0'])
  })

  test('limits the number of waiting callers', () => {
    const { found, locate } = locator()
    for (let at = 0; at < 3; at++) locate()
    expect(found).toEqual([undefined])
  })

  test('drops all views that name a disconnected peer as the leader', () => {
    const { subject } = locator()
    subject.learn('n0', viewOf('n1', 1))
    subject.learn('n1', viewOf('n1', 1))
    subject.forget('n1')
    expect(subject.current()).toBeUndefined()
  })
})
