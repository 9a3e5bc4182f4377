import { fc, test } from '@fast-check/vitest'
import { expect } from 'vitest'
import { type Linked, Roster } from '../../../src/client/consumer/roster.ts'

interface Member extends Linked<Member> {
  readonly name: number
}

const member = (name: number): Member => ({ name, before: undefined, behind: undefined })
const namesOf = (members: Iterable<Member>): number[] => Array.from(members, ({ name }) => name)

/** Undefined: another comes. A number: which of all that ever came leaves, maybe once more. */
const steps = fc.array(fc.option(fc.nat(), { nil: undefined, freq: 2 }), { maxLength: 40, size: 'max' })

test.prop([steps])('a roster has the members that a Set would have, in the same order', (leavers) => {
  const roster = new Roster<Member>()
  const set = new Set<Member>()
  const ever: Member[] = []
  for (const leaver of leavers) {
    const one = leaver === undefined ? undefined : ever[leaver % ever.length]
    if (one === undefined) {
      const comer = member(ever.length)
      ever.push(comer)
      for (const both of [roster, set]) both.add(comer)
    } else for (const both of [roster, set]) both.delete(one)
    expect([roster.isEmpty, namesOf(roster.all())]).toEqual([set.size === 0, namesOf(set)])
  }
})

test('a member that is on the roster cannot come once more', () => {
  const roster = new Roster<Member>()
  const one = member(0)
  roster.add(one)
  expect(() => roster.add(one)).toThrow(expect.objectContaining({ code: 'RMQ_ASSERTION' }))
})
