import { expect, test } from 'vitest'
import { OwnerTasks } from '../../src/net/owner-tasks.ts'
import { ReadScheduler } from '../../src/net/read-scheduler.ts'
import { ManualClock } from '../support/manual-clock.ts'

test("an owner's backlog keeps its order, and delays neither the turn nor another owner", () => {
  const clock = new ManualClock()
  const tasks = new OwnerTasks(new ReadScheduler(clock, false), clock)
  const done: (number | 'modest')[] = []
  const flood = Array.from({ length: 200 }, (_, at) => at)
  for (const at of flood) {
    tasks.run('flooder', () => {
      clock.stall(1)
      done.push(at)
    })
  }
  tasks.run('modest', () => done.push('modest'))
  expect(done).toHaveLength(20)
  for (let turn = 0; turn < flood.length; turn++) clock.advance(1)
  expect(done.indexOf('modest')).toBeLessThan(25)
  expect(done.filter((one) => one !== 'modest')).toEqual(flood)
})
