/** One budget of 100 bytes on two threads. */
import { expect, test } from 'vitest'
import { BufferBudget } from '../../../src/net/buffer-budget.ts'
import { budgetLedger, clearLedger, ledgerMemory } from '../../../src/net/threads/budget-ledger.ts'
import { ManualClock } from '../../support/manual-clock.ts'

function threads() {
  const clock = new ManualClock()
  const memory = ledgerMemory(2)
  const evicted: string[] = []
  const threadOf = (number: number) => {
    const budget = new BufferBudget(100, clock)
    budget.shareWith(budgetLedger(memory, number, clock)('remoting'))
    const hold = (name: string, bytes: number, owner = 'host', isAdmitted = false) => {
      const holder = { owner, bufferedBytes: bytes, pendingFrameBytes: bytes, evict: () => void evicted.push(name) }
      if (isAdmitted) budget.admit(holder, false)
      budget.update(holder)
      return holder
    }
    return { budget, hold }
  }
  return { clock, memory, evicted, first: threadOf(1), second: threadOf(2) }
}

test('one thread may use all of the budget, which is then tight on the others until that thread ends', () => {
  const { memory, evicted, first, second } = threads()
  first.hold('large', 100)
  expect([evicted, second.budget.isTight]).toEqual([[], true])
  clearLedger(memory, 1)
  expect(second.budget.isTight).toBe(false)
})

test('evicts from the owner that holds most on all threads together, whichever thread has crossed the limit', () => {
  const { clock, evicted, first, second } = threads()
  first.hold('a', 35, 'heavy')
  second.hold('b', 25, 'heavy')
  second.hold('honest', 45, 'honest')
  clock.advance(1_000)
  expect(evicted).toEqual(['a'])
})

test('a stalled connection on another thread goes before a frame that is being received', () => {
  const { clock, evicted, first, second } = threads()
  first.hold('stalled', 40)
  clock.advance(400)
  second.hold('active', 70)
  clock.advance(1_000)
  expect(evicted).toEqual(['stalled'])
})

test('evicts even an admitted frame if no other thread makes room', () => {
  const { clock, memory, evicted, first } = threads()
  budgetLedger(memory, 2, clock)('remoting')?.add('host', 60)
  const holder = first.hold('active', 45, 'host', true)
  const evictions = [200, 200, 200].map((ms) => {
    clock.advance(ms)
    if (evicted.length === 0) first.budget.update(holder)
    return evicted.length
  })
  expect(evictions).toEqual([0, 0, 1])
})

test('admits the large frames of all threads in sequence, and a stalled one does not block the others', () => {
  const { clock, first, second } = threads()
  first.hold('first', 30, 'host', true)
  const waiting = second.hold('second', 30)
  expect(second.budget.admit(waiting, false)).toBe(false)
  clock.advance(1_100)
  expect(second.budget.admit(waiting, false)).toBe(true)
})
