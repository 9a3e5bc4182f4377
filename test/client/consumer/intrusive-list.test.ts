import { fc, test } from '@fast-check/vitest'
import { expect } from 'vitest'
import { type Linked, IntrusiveList } from '../../../src/client/consumer/intrusive-list.ts'

interface Member extends Linked<Member> {
  readonly name: number
}

const member = (name: number): Member => ({ name, previous: undefined, next: undefined })
const namesOf = (members: Iterable<Member>): number[] => Array.from(members, ({ name }) => name)

/** Undefined adds a member. A number selects an earlier member to delete, possibly again. */
const steps = fc.array(fc.option(fc.nat(), { nil: undefined, freq: 2 }), { maxLength: 40, size: 'max' })

test.prop([steps])('matches a Set in membership and order', (operations) => {
  const list = new IntrusiveList<Member>()
  const set = new Set<Member>()
  const created: Member[] = []
  for (const operation of operations) {
    const one = operation === undefined ? undefined : created[operation % created.length]
    if (one === undefined) {
      const added = member(created.length)
      created.push(added)
      for (const both of [list, set]) both.add(added)
    } else for (const both of [list, set]) both.delete(one)
    expect([list.isEmpty, namesOf(list.all())]).toEqual([set.size === 0, namesOf(set)])
  }
})

test('asserts on adding a member twice', () => {
  const list = new IntrusiveList<Member>()
  const one = member(0)
  list.add(one)
  expect(() => list.add(one)).toThrow(expect.objectContaining({ code: 'RMQ_ASSERTION' }))
})
