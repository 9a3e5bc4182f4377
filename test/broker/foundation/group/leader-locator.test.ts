import { describe, expect, test } from 'vitest'
import { LeaderLocator } from '../../../../src/broker/foundation/group/leader-locator.ts'

const viewOf = (leader: string | null, term: number) => ({ role: 'follower', term, leader }) as const

describe('LeaderLocator', () => {
  test('picks the leader with the highest term', () => {
    const subject = new LeaderLocator('n0')
    subject.learn('n1', viewOf('n1', 3))
    subject.learn('n2', viewOf('n2', 4))
    subject.learn('n0', viewOf('n1', 3))
    expect(subject.current()).toEqual({ id: 'n2', term: 4 })
  })

  test('ignores a peer’s claim that this node leads, so that an unready leader does not forward to itself', () => {
    const subject = new LeaderLocator('n0')
    subject.learn('n1', viewOf('n0', 3))
    expect(subject.current()).toBeUndefined()
    subject.learn('n0', viewOf('n0', 3))
    expect(subject.current()?.id).toBe('n0')
  })

  test('drops all views that name a disconnected peer as the leader', () => {
    const subject = new LeaderLocator('n0')
    subject.learn('n0', viewOf('n1', 1))
    subject.learn('n1', viewOf('n1', 1))
    subject.forget('n1')
    expect(subject.current()).toBeUndefined()
  })
})
