import { setImmediate as turn } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { RouteRefresher } from '../../../src/client/core/route-refresher.ts'
import { silentLog } from '../../../src/lib/log.ts'

interface Asked {
  readonly topic: string
  readonly answer: () => void
  readonly fail: () => void
}

function roundsOf(topics: number): { readonly rounds: RouteRefresher; readonly asked: Asked[] } {
  const asked: Asked[] = []
  const names = Array.from({ length: topics }, (_, n) => `T${n}`)
  const refresh = (topic: string): Promise<undefined> =>
    new Promise((resolve, reject) => {
      asked.push({ topic, answer: () => resolve(undefined), fail: () => reject(new Error('no name server')) })
    })
  return { rounds: new RouteRefresher({ routes: { topics: () => names, refresh }, log: silentLog }), asked }
}

test('routes of thousands of topics are asked for some at a time, each once a round, whether there are answers or not', async () => {
  const { rounds, asked } = roundsOf(1_000)
  rounds.begin()
  expect(asked).toHaveLength(32)
  for (let at = 0; at < 1_000; at++) {
    expect(asked.length - at).toBeLessThanOrEqual(32)
    if (at % 2 === 0) asked[at]?.answer()
    else asked[at]?.fail()
    await turn()
  }
  expect(asked.map(({ topic }) => topic)).toEqual(Array.from({ length: 1_000 }, (_, n) => `T${n}`))
})

test('a round that takes longer than the time until the next is not begun again, and a closed client asks no more', async () => {
  const { rounds, asked } = roundsOf(40)
  rounds.begin()
  rounds.begin()
  expect(asked).toHaveLength(32)
  rounds.close()
  for (const { answer } of asked) answer()
  await turn()
  expect(asked).toHaveLength(32)
})
